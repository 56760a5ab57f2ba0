// Package rulesync loads a node's configuration files into the log: users, policy, operations and
// limits. It also gives the users in the log access to the NATS server and its streams.
//
//	files ──▶ parse and validate ──▶ compare with the log ──▶ commands to the leader
//	                                                                │
//	NATS users, queue consumers, stream consumers ◀── the log ◀─────┘
//
// The log is authoritative. A file only proposes a change, and basis.json records which revision of
// the log each file is based on.
//
// Invariants:
//
//	S1  All files are validated before any is loaded. If one is invalid, none is loaded.
//	S2  No user is authorized, and no operation is registered, before the policy that was loaded
//	    with them applies.
//	S3  A changed file never replaces a revision that it is not based on ([ErrOutdated]).
//	S4  Loading the same files again changes nothing, so every step can be retried.
//	S5  A queued token is submitted at most once, so it cannot return after its revocation. A
//	    queued revocation is submitted until the log has it.
package rulesync
