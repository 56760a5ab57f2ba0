// Package rehearsal simulates a ledger in memory, for testing the ledger's rules and the code that
// uses them. It uses a manual clock, sequential IDs and fixed keys, so the same sequence of calls
// always produces byte-identical entries.
//
//	World.Do(command) ──▶ decide on a branch ──▶ seal one entry ──▶ adopt the branch
//
// A [Walker] issues random commands, both valid and invalid. The caller supplies the source of
// randomness, so that a property test can shrink a failing sequence of commands.
package rehearsal
