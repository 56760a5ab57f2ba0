// Package peer forwards commands from other processes to the leader. Dispatchers use it to claim
// effects and report results (specification sections 6, 8). Nodes use it to propose rule changes,
// such as a new policy, that the owner has made in the data directory's files.
//
//	dispatcher ─ Remote ─ effects.node.<ledger>.claim ──▶ Serve ─▶ ledger ─▶ EFFECTS
//	               ▲  ◀── claimed, seq, sha256 ───────────┘                     │
//	               └────────────── folds the log itself ◀───────────────────────┘
//
// The subjects below effects.node.<ledger> are not an interface for users. These are the main ones,
// and [wire.NodeVerb] has their messages:
//
//	claim, abandon, result  the writer serves the dispatchers of other nodes
//	webhook                 the writer records the result of a webhook that a standby has verified
//	unapplied               the writer records that such a webhook cannot be applied
//	propose                 a node with the owner's files proposes those files to the writer
//	enter                   a standby registers its incarnation, so that it may claim effects
//
// Package embedded and its internal packages serve others:
//
//	ask    a standby forwards a request from its console to the writer
//	api    a standby forwards a request of the HTTP API, with the digest of its token, which the
//	       writer checks again
//	held   a standby asks the leader why admitted effects are waiting
//	alive  a probe for the leader, which replies even before its ledger-opened is appended
//
// Invariants:
//
//	R1  Serve accepts only claims, results, abandon requests, rule changes and standby
//	    announcements, and only for its own ledger.
//	R2  Replies are sent only to inbox subjects.
//	R3  A Remote returns a decision only after it has applied the log entry that the
//	    reply refers to, and has checked that the digests match. It reports a claim as
//	    won only if its local state contains the claim with the request's nonce.
//	R4  If neither a reply nor the local state proves the outcome of a request, the
//	    request fails. A claim that fails in this way does not count as won.
//	R5  A claim's nonce is revealed only in the request that reports the result.
package peer
