// Package peer forwards commands from other processes to the leader. Dispatchers use it for claims
// and results (SPEC 6, 8), and nodes use it to propose the rules in the owner's files.
//
//	dispatcher ─ Remote ─ effects.node.<ledger>.claim ──▶ Serve ─▶ ledger ─▶ EFFECTS
//	               ▲  ◀── claimed, seq, sha256 ───────────┘                     │
//	               └────────────── folds the log itself ◀───────────────────────┘
//
// Invariants:
//
//	R1  Serve accepts only claims, results, abandons, rule changes and standby
//	    announcements, and only for its own ledger.
//	R2  A reply is sent only to an inbox subject.
//	R3  A Remote returns a decision only after its local fold has reached the entry in
//	    the reply, with the same digest. It reports a claim as won only if that fold
//	    shows the claim with the request's nonce.
//	R4  If neither a reply nor the local fold proves a request's outcome, the request
//	    fails, and its claim is not won.
//	R5  A nonce appears only in the request that reports a result.
package peer
