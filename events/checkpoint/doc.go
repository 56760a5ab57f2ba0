// Package checkpoint says what a whole log was, in a few lines that anybody can
// check with one public key (SPEC 17).
//
//	events 0…n−1 ──leaf hashes──▶ Merkle tree (RFC 6962) ──root──▶ Head ──Key──▶ signed note
//	                                   │                                           │
//	                                   ├── inclusion: this event is in it ─────────┤ checked offline,
//	                                   └── consistency: a later one contains it ───┘ with the Verifier
//
// Leaf n−1 is the stored body of the n-th event of the log: the numbers of the
// feed. A head is a C2SP tlog-checkpoint, which other programs read too:
//
//	effectd/01J…              origin: the ledger, and the name of its key
//	5120                      events
//	hT0S…=                    root
//	position 1042.3           of the last of them
//	entry 9f86…               SHA-256 of the entry that it is in
//	time 2026-…Z              of that entry
//
//	— effectd/01J… Az3g…
//
// Invariants:
//
//	T1  A head has one spelling, and what was not signed by the key is no head.
//	T2  A signature over a head is never one over a document, nor the reverse.
//	T3  The root that [Frontier] computes is that of package tlog.
//	T4  A [Witness] accepts only a head that continues the last one that it accepted.
package checkpoint
