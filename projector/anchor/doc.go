// Package anchor records the log's last sequence number, entry hash and fingerprint, which together
// are called a [Mark]. The mark is stored outside the log, in a separate file that is never deleted
// by a rebuild (specification section 16). This makes it possible to detect a damaged store that
// silently truncates the log, skips entries or reuses sequence numbers.
//
//	file: │ slot 0: checksum, mark │ slot 1: checksum, mark │   written alternately,
//	      0                     4096                     8192   one fdatasync each
//
//	Ensure(7) ─▶ group 1 ── write slot 0 ── sync ──▶ 7 is durable
//	Ensure(8) ─┐
//	Ensure(9) ─┴▶ group 2 ── waits ── write slot 1 ── sync ──▶ 8 and 9 are durable
//
// JetStream does not report such failures. After a bit flips on disk, it either skips the damaged
// message, or truncates the stream at that message and reuses the sequence numbers. If the store's
// directory is lost or the encryption key is wrong, the stream appears to be empty, and creating
// the stream at that point deletes the data.
//
// Invariants:
//
//	K1  Once Ensure returns nil, its mark or a later one survives any crash.
//	K2  A slot is written only while the other slot contains the durable mark, so a torn or
//	    failed write loses nothing that was durable.
//	K3  Only Replace can move the mark backward or to another log.
//	K4  All callers that arrive during a write share the next write and its sync. A caller
//	    that cancels does not affect the others.
package anchor
