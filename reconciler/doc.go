// Package reconciler runs bounded, authorized attempts to determine the outcome of an unknown
// effect. An attempt queries the service or, if the contract makes that safe, resubmits the same
// request under the same key.
//
//	reconcile-started (authorized, deadline) ──▶ query ───────────────▶ service ──▶ reconcile-ended ──▶ settled, if conclusive
//	                                        └──▶ anchor ──▶ same key ──▶
//
// It also fetches previews, which are the only other read-only requests to a service.
//
// Invariants:
//
//	R1  An attempt runs only after its start is in the log, only in the process that
//	    the log specifies, and only before its deadline.
//	R2  Only a response that matches a rule of the contract is conclusive. "Not found"
//	    is conclusive only under the conditions that the ledger's rules check.
//	R3  An interrupted attempt ends as inconclusive.
//	R4  A resubmission is sent only with the claim's secrets, and only after its start
//	    is marked in the anchor. Only its response can prove an outcome.
//	R5  Automatic attempts run only if the contract allows them, a few at a time, and
//	    no more often than the rules allow.
//	R6  A preview is fetched only when the rules request it, never while the writer
//	    waits, and with a timeout. The result is the preview or the reason for its absence.
//	R7  The service is contacted only while the attempt is running and its operator is
//	    still authorized. This is checked just before each request.
//	R8  A query without a usable response does not count toward the limit. An attempt
//	    that may have resubmitted the request always counts.
//	R9  A query reads at most 20 pages, all from its own origin, and never concludes "not found"
//	    while pages remain.
package reconciler
