// Package archive is the log outside of a server: exports, which are JSON Lines of
// the exact stored bytes, and the backups that "nats backup stream" makes.
//
//	export   {entry 1}\n{entry 2}\n…    plain, or in members of gzip or zstd
//	            │    └── its prev is the SHA-256 of the line before, without the \n
//	backup   backup.json, stream.arc.s2: state, consumers, messages, end mark
//	            │
//	            ├─▶ Body   the stored bytes, unjudged: for who looks for what is wrong
//	            └─▶ Entry  decoded, and only what follows the entry before: for who builds on it
//
// Invariants:
//
//	R1  What is written is what is stored, byte for byte; a line is an entry.
//	R2  Memory is bounded by the largest entry and a few members, however long the log is.
//	R3  A file that was cut, and a backup that lacks what its store had counted, are
//	    never taken for a shorter log: the end is a [eventlog.Distrust].
//	R4  Writing goes on after the last whole line. What stands behind that is given
//	    up only when the first new entry is written; a whole member never is.
//	R5  To go on with an export, only its first bytes and its last whole line or member are
//	    read, with what stands behind that. A crash damages no compressed member before those.
package archive
