// Package reconciler carries out one bounded, authorized attempt to find out what
// became of an unknown effect: it asks the service, or sends the same request again
// under the same key where the contract proves that to be safe.
//
//	reconcile-started (authorized, deadline) ──▶ query ───────────────▶ service ──▶ reconcile-ended ──▶ settled, if it proves
//	                                        └──▶ anchor ──▶ same key ──▶
//
// It also reads what a contract shows before commitment: the one other question to a
// service that is no send.
//
// Invariants:
//
//	R1  An attempt is carried out only after its start is in the log, by the
//	    process that the log names, before its deadline.
//	R2  Only an answer that a rule of the contract matches is conclusive; "not
//	    found" only under the conditions that the rules check.
//	R3  An interrupted attempt ends as inconclusive.
//	R4  The same key goes out again only with the secrets of the claim, and only once
//	    the start is marked in the anchor. What becomes of that request proves nothing
//	    but by its answer.
//	R5  By itself the ledger asks only what the contract lets it, a few at a time, and
//	    as often as the rules let it.
//	R6  A preview is read only when the rules ask for it, never while the writer waits,
//	    and in bounded time: it is shown, or it is said why not.
//	R7  A service is reached only while the attempt runs and who authorized it still
//	    may: that is asked right before.
//	R8  An attempt whose question the service did not answer does not count. One that
//	    may have sent again always does.
//	R9  A query reads at most 20 pages, all from its own origin, and never concludes "not found"
//	    while pages remain.
package reconciler
