// Package archive reads and writes copies of the log outside a server: exports, which are JSON
// Lines of the exact stored bytes, and backups created by "nats backup stream".
//
//	export   {entry 1}\n{entry 2}\n…    plain, or in gzip or zstd members
//	            │    └── its prev is the SHA-256 of the previous line, without the \n
//	backup   backup.json, stream.arc.s2: state, consumers, messages, end marker
//	            │
//	            ├─▶ Body   the stored bytes, unvalidated, for diagnosing damage
//	            └─▶ Entry  decoded and checked against the previous entry, for replay
//
// Invariants:
//
//	R1  An export contains the stored entries byte for byte, one per line.
//	R2  Memory use is bounded by the largest entry and a few members, for any log length.
//	R3  A truncated file, or a backup with fewer messages than its store counted, is never
//	    mistaken for a shorter log. Reading it ends with an [eventlog.Distrust].
//	R4  Appending resumes after the last complete line. Any later bytes are discarded only
//	    when the first new entry is written. A complete member is never discarded.
//	R5  Resuming an export reads only its first bytes and everything from its last complete
//	    line or member on. A crash cannot damage earlier compressed members.
//
// The package also stores the segments of a ledger's archive (SPEC 16). Each segment is an export
// of consecutive entries, in zstd frames:
//
//	FIRST-LAST.DIGEST.jsonl.zst ◀── digest of each frame ── FIRST.manifest.json, signed
//	                                                           ▲ digest
//	                                                        the next manifest
//	                                                           ▲ digest
//	                                                        the log's newest archived event
//
//	S1  A published segment never changes. Its file is durable and has been read back before its
//	    manifest exists, and only one writer can create the manifest for a first entry.
//	S2  A manifest commits to its segment and to all earlier manifests, so the newest manifest
//	    authenticates the whole archive, either by its signature or by its digest in the log.
//	S3  No entry is returned before its frame has been verified against such a manifest. The
//	    error for a missing or altered file names that file.
package archive
