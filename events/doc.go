// Package events defines the ledger's data model: the closed set of event types, the entry that
// groups events decided together, the canonical encoding, digests, and the hash chain over entries.
//
//	entry 1041 ──prev──▶ entry 1042 { events: [1042.0, 1042.1, …] } ──prev──▶ entry 1043
//
// The package is pure. It uses no clock, randomness, I/O, NATS or storage; callers pass in times
// and identifiers.
//
// Invariants:
//
//	E1  Encoding is canonical (RFC 8785): decode(encode(x)) == x and
//	    encode(decode(b)) == b for every stored body b.
//	E2  An unknown event type, member or format version is an error, and is never skipped.
//	E3  Every hashed body carries its format version in the member "v".
//	E4  Entry n+1 contains the SHA-256 of the stored bytes of entry n. Entry 1 contains
//	    64 zeros instead.
//	E5  Input JSON that two parsers could interpret differently is rejected; see
//	    [Canonicalize]. The errors contain member names and locations, never values.
//	E6  The fields of every event type are declared in the order of their JSON names, so
//	    that encoding is canonical in one pass. This affects speed, not correctness.
package events
