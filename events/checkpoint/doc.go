// Package checkpoint implements signed heads (specification section 17). A signed head is a few
// lines of text that cryptographically commit to the entire contents of a log. Anyone who has the
// ledger's public key can verify it.
//
//	events 0…n−1 ──leaf hashes──▶ Merkle tree (RFC 6962) ──root──▶ Head ──Key──▶ signed note
//	                                   │                                           │
//	                                   ├── inclusion: this event is in it ─────────┤ checked offline
//	                                   └── consistency: a later tree extends it ───┘ by a Verifier
//
// Each leaf of the tree is the stored body of one event. Leaves are numbered from 0, so leaf n−1 is
// event number n in the feed. Heads use the C2SP tlog-checkpoint format, so other programs can read
// them:
//
//	effectd/01J…              origin: identifies the ledger and its key
//	5120                      number of events
//	hT0S…=                    root hash
//	position 1042.3           position of the last event
//	entry 9f86…               SHA-256 of the entry that contains it
//	time 2026-…Z              time of that entry
//
//	— effectd/01J… Az3g…
//
// The package maintains the following invariants:
//
//	T1  A head has exactly one encoding, and is valid only if the ledger's key signed it.
//	T2  A head signature is never valid as a document signature, or vice versa.
//	T3  [Frontier] computes the same root as package tlog.
//	T4  A [Witness] accepts a new head only if it extends the previously accepted head.
package checkpoint
