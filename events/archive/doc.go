// Package archive reads and writes copies of the log that are stored outside a NATS server. There
// are two kinds. An export is a JSON Lines file that contains the exact stored bytes of each entry.
// A backup is a directory created by `nats backup stream`.
//
//	export   {entry 1}\n{entry 2}\n…    plain, or in gzip or zstd members
//	            │    └── its prev is the SHA-256 of the previous line, without the \n
//	backup   backup.json, stream.arc.s2: state, consumers, messages, end marker
//	            │
//	            ├─▶ Body   the stored bytes, unvalidated, for diagnosing damage
//	            └─▶ Entry  decoded and checked against the previous entry, for replay
//
// A compressed export is a sequence of independently compressed blocks, called members. The package
// maintains the following invariants:
//
//	R1  An export contains the stored entries byte for byte, one per line.
//	R2  Regardless of the log's length, memory use is bounded by the size of the largest
//	    entry plus a few members.
//	R3  A truncated file, or a backup with fewer messages than the server reported, is never
//	    mistaken for a shorter log. Reading it fails with an [eventlog.Distrust].
//	R4  Appending resumes after the last complete line. Any later bytes are discarded only
//	    when the first new entry is written. A complete member is never discarded.
//	R5  Resuming an export reads only the first few bytes of the file, and the part from the
//	    last complete line or member to the end. A crash cannot damage earlier members.
//
// The package also stores the segments of a ledger's archive (specification section 16). Each
// segment is an export of consecutive entries, compressed as zstd frames:
//
//	FIRST-LAST.DIGEST.jsonl.zst ◀── digest of each frame ── FIRST.manifest.json, signed
//	                                                           ▲ digest
//	                                                        the next manifest
//	                                                           ▲ digest
//	                                                        the log's newest archived event
//
// An archive is a directory or an s3://BUCKET/PREFIX URL. In object storage, the names also contain
// the log's generation, and the newest manifest sorts first:
//
//	FIRST-LAST.gGENERATION.DIGEST.jsonl.zst    mRANK.FIRST-LAST.gGENERATION.DIGEST.manifest.json
//
// There, a writer lists the manifests that begin at the same entry before and after it writes one,
// and fails if its generation has another.
//
// Segments have the following invariants:
//
//	S1  A published segment never changes. Its file is synced to disk and read back before its
//	    manifest is created. Only one writer can publish the segment that starts at a given
//	    entry; in object storage, one in each generation.
//	S2  A manifest commits to its segment and to all earlier manifests, so the newest manifest
//	    authenticates the whole archive, either by its signature or by its digest in the log.
//	S3  No entry is returned before its frame has been verified against an authenticated
//	    manifest. If a file is missing or has been altered, the error identifies the file.
package archive
