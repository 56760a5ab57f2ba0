// Package tree maintains the Merkle tree over the events of the log (RFC 6962). A node uses it to
// prove that an event is in the log, and that a later head extends an earlier one.
//
//	log ──Read, many entries──▶ leaf hashes ──▶ one batch { hashes, first leaf of each entry, position }
//	                                                  │
//	                 proofs for any size so far ◀─────┘
//
// Invariants:
//
//	G1  The tree is derived data. It is rebuilt from the log if it is missing, damaged, in an
//	    older format or from another log.
//	G2  The position is stored in the same batch as the data.
//	G3  The tree follows the log with a separate reader, and never delays a reply.
//	G4  Proofs may be requested while the tree grows.
//
// # Key space
//
//	p                 → position: size, last entry
//	h number          → up to 256 hashes, in the order of package tlog
//	e sequence        → the first leaf of an entry
package tree
