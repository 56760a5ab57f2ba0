// Package backupstore reads a ledger's backup from a directory or from object storage, and writes
// it to object storage.
//
//	directory   log.jsonl, payloads.jsonl, requests.jsonl, keyring.json, expired.json
//	s3://…      log/RANK_GENERATION_FIRST-LAST_TIME_LEDGER_DIGEST.jsonl.zst
//	            payloads/GENERATION/FIRST-LAST_DIGEST.jsonl
//	            requests/GENERATION/REVISION_DIGEST.jsonl, requests/GENERATION/part_DIGEST.jsonl
//	            index/GENERATION/REVISION_DIGEST.jsonl
//	            expired/GENERATION/TIME.json
//	            keyring.json, keyrings/DIGEST.json
//	both        keys-saved.txt, .shredded/ENTRY_SUBJECT
//
// Objects below 4 MiB are merged, the newest ones as soon as there are 32. The log and the payloads
// therefore each need at most two objects for every 4 MiB that they store, and 32 more. The writer
// verifies each object once, and again if its ETag changes, at about 4 MiB of the log in each
// upkeep. A payload object in cold storage is replaced from the stream, and an unused part of the
// queue is deleted by the next update. A refused deletion does fail an update if it leaves a
// damaged payload object.
//
// The objects have the following invariants:
//
//	B1  Each generation is a whole backup that begins at entry 1. A writer changes only the
//	    objects of its own generation, except for B18 and B19.
//	B2  A name determines its object's contents, so two writers cannot overwrite each other. The
//	    name of a log object describes its last entry, and the newest log object sorts first.
//	B3  A generation is ignored until it has caught up with the log once. The log objects that
//	    are written before then are marked as partial, and are listed before it is completed.
//	B4  Payloads are written before the log that refers to them, or the update fails after it has
//	    written the log. The queue is read before the end of the log is chosen, and replaces an
//	    earlier queue only after the log has been written.
//	B5  An object is deleted only after its replacement has been listed. Readers accept objects
//	    that overlap, so a writer can be killed at any point.
//	B6  A writer lists the log's objects before and after it writes, and stops if one of them ends
//	    in an entry that its own log does not have.
//	B7  The index names only entries and payload objects that have been written. An object leaves
//	    the index before it is deleted. A restore does not depend on the index.
//	B8  Only keyring.json is ever replaced, and a write that has timed out can still replace it with
//	    an older one. Each keyring is therefore first written as a copy, under a name of its own.
//	B9  Old entries that cannot be read, from the archive or from the backup, never keep new entries
//	    from being written. The writer reports them.
//	B10 An object that the store refuses to delete does not fail an update, and causes no further
//	    writes. Later updates try to delete it again.
//	B11 A queue that cannot be read never keeps the log from being written. The previous copy
//	    stays, and is first marked with the last entry at which it was current.
//	B12 An update of a long queue writes only its change, until the removed requests outweigh the
//	    others. A removed request that may have a protected payload is erased by a rewrite.
//	B13 Appending reads and writes only what is new. All work on older objects is upkeep, which runs
//	    beside it, and changes only objects that a finished update has covered.
//	B14 A payload is dropped only if the backup has the stream's newer copy of it, or if the stream
//	    has none and the payload is not needed. A finished effect's payload is also dropped if it was
//	    seen to leave an intact stream, because the log does not record every erasure.
//	B15 A new generation begins with copies of the previous one's log objects that end in an entry of
//	    the writer's log. A copy counts only if it is listed with the size of its source, and all
//	    other entries are uploaded. Upkeep verifies each copy, and rewrites a damaged one from the log.
//	B16 A generation records up to when payloads have expired, as the node has recorded it before it
//	    deleted them. The time never decreases, and stays true if an older version adds to the backup.
//	B17 A backup has a keyring, or records that the owner saves the keys, before it has an entry from
//	    this version. Older versions ignore the record.
//	B18 Once the queue is encrypted, no generation keeps a plain request. Each line is encrypted by
//	    itself, so that a reader without the key can apply the journal.
//	B19 A shredded payload leaves every generation, and so does its queued request. A note precedes the
//	    entry that records the shred, and upkeep deletes it last. A directory's line of a payload keeps
//	    its place, with zeros as its data.
package backupstore
