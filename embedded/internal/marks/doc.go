// Package marks decides whether the log has gone backwards (specification section 16). A [Mark] is
// any record of how far the log has reached. The start of a node, join, recover and every backup
// collect the marks that they can reach, and pass them to [Compare].
//
//	anchor, backup, archive ─┐                    ┌─ the log contains the entry
//	feed, signed heads ──────┼─▶ Compare(log) ────┼─ superseded: the log has a later gap
//	peers, outside mark ─────┤                    └─ conflict ─▶ Memory and Notes, until recover
//	Memory, Notes ───────────┘
//
// Only the stream's leader can confirm that an entry is missing. A node records a conflict in its
// [Memory], which is the file marks.json. On an external server it also records it in the [Notes],
// and tells the running nodes.
//
// Invariants:
//
//	R1  A mark is read before the log is, so a log that only grows never conflicts with a mark.
//	R2  A failure to read the log is an error, never a conflict.
//	R3  Each gap starts a generation. Ledger time never decreases, and recover dates a gap later
//	    than every mark that it gives up, so a mark's time identifies its generation.
//	R4  A conflict lasts until recover has checked the log or the log has a later gap, even if the
//	    mark is removed or the log grows.
//	R5  The outside mark is a copy of an anchor that a trusted node has made durable, so no crash leaves
//	    it ahead of the log. Only that node writes it, and never moves it back in time.
//	R6  An outside mark applies only to a directory whose node has run at the same path. Any other
//	    directory has just arrived there, and its own confirmation or tombstone covers its history.
package marks
