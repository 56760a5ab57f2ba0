// Package checkpoint implements signed heads, which commit to a whole log in a few lines that
// anyone can verify with one public key (SPEC 17).
//
//	events 0…n−1 ──leaf hashes──▶ Merkle tree (RFC 6962) ──root──▶ Head ──Key──▶ signed note
//	                                   │                                           │
//	                                   ├── inclusion: this event is in it ─────────┤ checked offline
//	                                   └── consistency: a later tree extends it ───┘ by a Verifier
//
// Leaf n−1 is the stored body of the n-th event of the log, numbered as in the feed. A head is a
// C2SP tlog-checkpoint, so other programs can read it:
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
// Invariants:
//
//	T1  A head has exactly one encoding, and is valid only if the key signed it.
//	T2  A head signature is never valid as a document signature, or vice versa.
//	T3  [Frontier] computes the same root as package tlog.
//	T4  A [Witness] accepts only a head that extends the last head that it accepted.
package checkpoint
