// Package tree maintains a Merkle tree (RFC 6962) over the log's events. A node uses the tree to
// prove that an event is in the log, and that a later head extends an earlier one.
//
//	log ──Read, many entries──▶ leaf hashes ──▶ one batch { hashes, first leaf of each entry, position }
//	                                                  │
//	                 proofs for any size so far ◀─────┘
//
// Invariants:
//
//	G1  The tree is derived data. It is rebuilt from the log if it is missing or damaged, uses
//	    an older format, or was built from a different log.
//	G2  The tree's log position is stored in the same batch as the hashes.
//	G3  The tree reads the log through a separate reader, so it never delays a reply.
//	G4  It is safe to request proofs while the tree is growing.
//
// # Key space
//
//	p                 → the tree's position: its size and its last entry
//	h number          → a chunk of up to 256 hashes, in the order that package tlog defines
//	e sequence        → the index of the entry's first leaf
package tree
