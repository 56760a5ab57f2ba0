// Package explorer has only tests. They search every history of one invoice, up to a bound, with the
// ledger's real rules, and a model of the bank judges each history.
//
// There are three searches. Each has a file for what can happen, and one for what must not:
//
//   - sends, in several steps: moves_test.go and bank_test.go
//   - calls, which their producers perform: callmoves_test.go and function_test.go
//   - one step, with its corrections and its operators: stepmoves_test.go and office_test.go, with
//     remedies_test.go for the remedies that are tried in every state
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
//     retries under a removed token.
//   - The step's fate disagrees with the bank, or a remedy of its verdict is refused. Every remedy
//     is tried in every state.
//   - An operator alone cannot close an unpaid step, or cannot get it sent by following the
//     remedies. The second is not required of a step that was superseded, collected, only prepared
//     or a dead end before log format 7, or is past its producer's expiry.
//
// TestSearchFindsTheFaultsOfLogFormat6 and TestSearchFindsTheDeadEndsOfLogFormat7 require it to
// find known faults.
//
// TestEveryShortHistoryOfCalls fails if a function can start while an earlier one runs, may have
// paid, or has left work or a request behind.
//
// docs/verification.md says what the searches do not cover.
package explorer
