// Package explorer has only tests. They search every history of one invoice, up to a bound, with the
// ledger's real rules, and a model of the bank judges each history.
//
// Read moves_test.go for what can happen, bank_test.go for what must not, search_test.go for the
// bounds, and fingerprint_test.go for which states count as equal. For an operation that its producers
// perform, callmoves_test.go and function_test.go take the place of the first two.
package explorer
