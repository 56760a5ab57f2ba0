// Package rehearsal simulates a ledger in memory, for tests of the rules and of code that uses
// them. It has a manual clock, sequential ids and fixed keys, so the same calls produce
// byte-identical entries.
//
//	World.Do(command) ──▶ decide on a branch ──▶ seal one entry ──▶ adopt the branch
//
// A [Walker] issues random commands, both valid and invalid. The caller supplies the randomness, so
// a property test can shrink it.
package rehearsal
