package embedded

// A node maintains these invariants. The comments and tests of this package, and of its components
// below internal/, cite them. docs/architecture.md describes the components.
//
//	M1  A lock ensures that only one process uses a data directory at a time.
//	M2  Start never creates the log's stream. It does recreate a missing feed, because the feed
//	    can be rebuilt from the log.
//	M3  While the log is not trusted, nothing is written or dispatched, but reads are still served.
//	M4  Before an effect is sent, the log position of its claim is fsynced to the anchor.
//	M5  Before anything is dispatched, the spool is replayed and any effects that earlier
//	    incarnations claimed without recording a result are marked as unknown. A new leader
//	    also first reads the queued corrections (see package aggregate/ledger/correction).
//	M6  At shutdown, a node hands over, and then accepts no new work and grants no claim. It serves
//	    other requests until its sends have ended, and stops the writer last.
//	M7  After a clean shutdown, the anchor and the outside mark point to the end of the log.
//	M8  If any configuration file is invalid, none of the files is loaded. When a policy changes
//	    together with users and operations, the policy is loaded before those users and
//	    operations can be used (see package rulesync).
//	M9  Of the nodes that share a log, one is the leader. A standby takes over only if the leader
//	    stops responding or hands over, and a superseded leader becomes a standby (see package
//	    leadership). Concurrent writers cannot diverge, because every append specifies the
//	    sequence number that it expects.
//	M10 Recovery never deletes a damaged store, and updates the anchor only after the new store
//	    is complete and in place. It is therefore safe to interrupt at any point.
//	M11 An entry is purged from the stream only after its segment is durable and verified, the
//	    entry has been copied to the feed and the backup, and both the log and the anchor include
//	    the "archived" event. After a crash at any point, every entry is therefore still in the
//	    stream or the archive.
//	M12 Decisions are based on the projection, never on a segment. The projection is complete
//	    before the node accepts requests, so a missing segment cannot make a repeated request
//	    look new. A log is not trusted if the archive contains entries that the log does not.
//	M13 A migration deletes the old stream only after a verified copy is durable, and the anchor
//	    accepts the new stream only if the log records it. An interrupted migration can be
//	    resumed from any point.
//	M14 Before a node first writes or sends, and before every backup, it compares the log with every
//	    mark that it can reach. A conflict stops every node until recover has checked the log (see
//	    package marks).
//	M15 Bootstrap creates a ledger only if every place that it knows of can be read, and none has
//	    evidence of an earlier ledger. Nodes that start together create one ledger with one set of
//	    keys, even if the first of them is lost half-way. A ledger claims its backup's location first.
//	M16 A node that lacks one of the ledger's current keys fetches it or reports that. If a leader
//	    needs the key, the node is not ready, and hands over to a ready standby.
//	M17 A spare has only what it has computed from audited entries. A restore continues it only if the
//	    backup has its last entry, and the result is the same ledger as without it.
