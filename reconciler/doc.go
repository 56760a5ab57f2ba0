// Package reconciler determines the outcome of `unknown` effects by running reconciliation
// attempts, each of which is authorized and bounded. An attempt either queries the service or, if
// the contract makes it safe to do so, resubmits the same request with the same idempotency key.
//
//	reconcile-started (authorized, deadline) ──▶ query ───────────────▶ service ──▶ reconcile-ended ──▶ settled, if conclusive
//	                                        └──▶ anchor ──▶ same key ──▶
//
// The package also fetches previews, which are the only other read-only requests that it sends to a
// service.
//
// Invariants:
//
//	R1  An attempt runs only after its start has been recorded in the log, only in the
//	    process that the log specifies, and only before its deadline. R10 is the exception.
//	R2  A response is conclusive only if it matches one of the contract's rules. "Not found", and
//	    any other absence, must also meet the conditions that the ledger's rules check.
//	R3  An interrupted attempt ends as inconclusive.
//	R4  A resubmission is sent only with the credential that the effect was claimed with, and only
//	    after the attempt's start has been recorded in the anchor. A resubmission can prove an
//	    outcome only through the response that it receives.
//	R5  Automatic attempts run only if the contract allows them, a few at a time for each
//	    operation, and no more often than the rules allow. The last one waits until an absence can count,
//	    and until the ledger has room for the retry.
//	R6  A preview is fetched only when the rules request it, always with a timeout, and never
//	    while the writer is waiting. The result is either the preview or the reason why it
//	    could not be fetched.
//	R7  The service is contacted only while the attempt is running and its operator is
//	    still authorized. This is checked just before each request.
//	R8  A query that gets no usable response does not count toward the attempt limit. An
//	    attempt that may have resubmitted the request always counts.
//	R9  A query reads at most 20 pages, all from the same origin as the query's URL, and never
//	    concludes "not found" while there are unread pages.
//	R10 Of the polls of an accepted job, only the first, the last and those with a result or a
//	    contradiction are logged, the latter once they are answered. From log format 7, so are those
//	    at which the service stops or resumes answering. The others change nothing.
//	R11 Every query, page and resubmission waits for its operation's rate, and counts toward it.
//	R12 The absence of an effect proves something only if the log shows that the query used the
//	    secrets that were configured when the effect was permitted, and no cache has marked the answer.
package reconciler
