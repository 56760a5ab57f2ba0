// Package explorer has only tests. They search every history of one invoice, up to a bound, with the
// ledger's real rules, and a model of the bank judges each history.
//
// There are six searches. Each has a file for what can happen, and one for what must not:
//
//   - sends, in several steps: moves_test.go and bank_test.go
//   - calls, which their producers perform: callmoves_test.go and function_test.go
//   - one step, with its corrections and its operators: stepmoves_test.go and office_test.go, with
//     remedies_test.go for the remedies that are tried in every state
//   - a payment by hand, and the key that its revocation reserves: byhand_test.go has both
//   - the returns that the bank reports, and those that an operator records: returns_test.go has both
//   - one step whose ledger is restored: gapmoves_test.go and statement_test.go
//
// Read bounds_test.go for the bounds, and fingerprint_test.go for which states count as equal.
//
// # What the searches check
//
// TestEveryShortHistory, the search of one invoice, fails in these cases:
//
//   - The invoice is paid twice without an approval, although its step or business key gave the
//     ledger the evidence.
//   - A superseded request is sent, or a step that is not paid has the advice `done`.
//   - A payment reuses a key for which the ledger knows of a decline or a return.
//   - A stale replacement with `no_revert` changes the ledger, or a refused correction leaves an
//     attempt open.
//   - The invoice is not paid, underway or denied, and nothing needs attention.
//
// TestEveryShortHistoryOfAStep follows one step. Its producer knows only the IDs in its own
// replies, and corrects the amount directly or through the queue, with redeliveries. Operators
// retry, dismiss, revoke and pay by hand. The search fails in these cases:
//
//   - An amount is sent after its correction was read, unless that is a copy of an applied one.
//   - A correction that came too late is not reported with both amounts.
//   - The producer cannot return to an amount that a correction has stopped.
//   - A revoked step is sent, a step that was paid by hand is sent from a stale list, or the ledger
//     retries under a removed token. A request is sent after its token has expired.
//   - The step's fate disagrees with the bank, or a remedy of its verdict is refused. Every remedy
//     is tried in every state.
//   - An operator alone cannot close an unpaid step, or cannot get it sent by following the
//     remedies. The second is not required of a step that was superseded, collected, only prepared
//     or a dead end before log format 7, or is past its producer's expiry.
//
// TestEveryShortHistoryOfAPaymentByHand fails if the invoice is sent again without an approval, a
// release or the end of `within`, or if a request that meets the reserved key needs no attention.
//
// TestEveryShortHistoryOfAReturn has the checks of the first search, and also fails in these cases:
//
//   - The task's spending differs from the bank's payments and fees, although nothing is in doubt.
//   - The order or the repetition of clear reports raises an alarm.
//   - An unclear return undoes a payment that stands, or a return makes the ledger pay again.
//   - An operator cannot record a return with its fee.
//
// TestEveryShortHistoryOfAGap lets the bank pay, decline and return one step while the ledger's history
// is missing, in up to two gaps. It fails in these cases:
//
//   - A listed key is sent, or the producer or another step can pay the invoice again.
//   - Evidence settles an effect from the gap, unless it is a success for the step's only listed key,
//     whose decline or return was not reported. Or such a success does not settle it.
//   - A payment from the gap cannot end as done and charged.
//   - An old step that the list lacks stays in doubt, or a dismissal covers a key that is listed later.
//
// TestEveryShortHistoryOfCalls fails if a function can start while an earlier one runs, may have
// paid, or has left work or a request behind.
//
// # What the searches omit
//
//   - The search of one invoice omits accepted jobs, queries, and a bank that forgets an idempotency key.
//   - The search of a return omits effects that rely on the payment.
//   - The search of calls has two producers, and a bank that ignores idempotency keys.
//   - The search of a step decides queued requests as the leader does, but does not run the leader's
//     queue. It omits `no_revert` and protected payloads.
//
// # Running and extending the searches
//
// Random runs miss faults that need several rare events on one invoice. The explorer therefore
// tries every order of its moves on the real rules, up to a bound. A failure prints a shortest
// history, and `-v` prints the numbers of states and situations.
//
//	go test -tags system -v ./aggregate/internal/explorer
//
// When the rules change:
//
//   - If you add a way to create, send or settle an attempt, add a row to the table in
//     `moves_test.go`, `callmoves_test.go`, `stepmoves_test.go`, `returns_test.go` or
//     `gapmoves_test.go`. If you add a remedy or a prerequisite to the verdict, carry it out in
//     `remedies_test.go`.
//   - `bank_test.go` lists every reason for which a second payment is acceptable. Add one only if
//     no evidence could have prevented the payment, and state that limit in the specification.
//   - Likewise, `noteRead` lists when a refused correction may leave the old request in force, and
//     `isLeftToProducer` when an operator alone may be unable to finish the work. Each exception
//     cites its limit in the specification.
//   - If a rule reads a new field, add the field to `fingerprint_test.go`. Otherwise the search
//     merges states that differ.
//
// # Bounds of the searches
//
// In the search of one invoice, a "rare event" is a lost request or response, a denial, a repeated
// webhook or a returned payment. A "change" is a new business key, the end of `within`, or a day
// that passes with expiry and collection. Each number of states is the sum for five operations: one
// without `unique`, two that refuse duplicates, with and without `within`, one that lets an
// approver allow them, with `within`, and one with `keep_trying`. Retries come from the producer,
// an operator or the ledger.
//
//	tier     attempts  rare events                 changes  states, about
//	default  2         0, or 1 with `keep_trying`  0        1,700
//	system   2         1                           1        50,000
//	soak     2         2                           2
//	soak     3         2                           0
//
// In the last row, the attempts are in at most two steps, with nothing between a claim and its
// result.
//
// For `kind: caller`, the default tier has two attempts and one rare event or change. The soak tier
// has two of each, or three attempts and one rare event.
//
// The search of returns has two attempts. The default tier has one rare event, and about 250 states. The
// system tier has two, and about 7,000. The soak tier has three, or three attempts and one rare event.
//
// In the search of gaps, a "change" is a restore. A "rare event" is a throttled request, a return, a
// dismissal, or a decline or a corrected amount in the gap. The default tier has two attempts and one
// gap, and about 400 states. The system tier adds one rare event or a second gap, or both with one
// attempt. The soak tier has two rare events, or one and a second gap.
//
// In the search of one step, a "rare event" is a second or unaffordable correction, a lost request
// or response, a return, a stale list, a late revocation, or a request that is only prepared or has
// its own expiry. A "change" is a pause, a policy that changes and changes back, a new version, a
// removed token, an expired request, an expired or closed task with a second task and collection,
// or a restore. No change follows a revocation.
//
//	tier     with keep_trying     with unique   across the upgrade  states, about
//	default  3-0-0                2-0-0         2-0-0               1,400
//	system   2-1-0, 2-0-1         3-0-0         3-0-0               16,000
//	soak     2-1-1, 3-1-0, 3-0-1  2-1-0, 2-0-1  2-1-0, 2-0-1        320,000
//
// Each triple has the attempts, rare events and changes. The search across the upgrade begins
// with the histories that were recorded in log format 6.
package explorer
