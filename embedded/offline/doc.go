// Package offline creates, joins, recovers, moves and migrates a ledger without a running node.
// Package embedded exports these tools, and lists the invariants that their comments cite.
package offline
