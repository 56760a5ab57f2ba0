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
package explorer
