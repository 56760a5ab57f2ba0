// Package rulesync loads a node's configuration files (users, policy, operations and limits) into
// the log. It also grants the users that are recorded in the log access to the NATS server and its
// streams.
//
//	files ──▶ parse and validate ──▶ compare with the log ──▶ commands to the leader
//	                                                                │
//	NATS users, stream consumers ◀── the log ◀──────────────────────┘
//
// The log is authoritative. A file only proposes a change, and basis.json records which revision in
// the log each file is based on.
//
// Invariants:
//
//	S1  All files are validated before any of them is loaded. If one is invalid, none is loaded.
//	S2  When files are loaded together, the policy takes effect before any of the users is
//	    authorized and before any of the operations is registered.
//	S3  A changed file never replaces a revision that it is not based on (see [ErrOutdated]).
//	S4  Loading the same files again changes nothing, so every step can be retried.
//	S5  A queued token is submitted at most once, so a revoked token cannot be added again. A
//	    queued revocation is resubmitted until it has been recorded in the log.
//	S6  After history is lost, a file that matches an earlier revision is never loaded, and any
//	    other file that differs from the log is loaded only if the owner chooses it (see [Review]).
//	S7  A request loads only the parts of the files that it names (see [home.Request]).
//	S8  A node that watches its configuration directory changes the rules only with files whose
//	    revision is higher than the last one that was applied. For those files, this replaces S3
//	    and S6.
//	S9  Once a revision has been applied, files with a lower one change nothing, with or without
//	    watching. A [Review] never edits the files of a revision.
//	S10 A change is attributed to a command only if it has exactly the content that the command stated,
//	    and only while that command runs or, if the node was stopped, at the next start.
//	S11 A version that [operation.Contract.Refusals] refuses is never registered. One that is registered
//	    already keeps loading.
//	S12 No version drops the business key that is in force without the owner's reason, and no retirement
//	    drops or changes it.
package rulesync
