// Package embedded runs a node. It connects the log, the writer, the projection, the dispatcher and
// the reconciler, on a NATS server that is either embedded in the process or external.
//
//	requests ── quota, user, trace, denials, takeover ──▶ commands ──▶ local writer or the leader's
//	    └──▶ reads ◀── store: log, anchor, projection ◀────────────────────────────────┘
//	                       │  the ledger is trusted while the three agree
//	                       ├──▶ sender: dispatcher, reconciler ──▶ services
//	                       ├──▶ checkpoints, feed
//	                       └──▶ leadership: follow, take over, lead, step down ◀── rulesync
//
// Each part owns its state, and has named fields for the other parts that it uses. A [Node]
// connects the parts, and starts and stops them in order. [Recover], [Adopt], [Rebuild], [Move] and
// [OpenLog] work on the directory of a stopped node.
//
// [Start] verifies the stream's configuration, the anchor, the projection's position and every
// entry after it. If a check fails, the node serves only reads.
//
// Invariants:
//
//	M1  A lock allows only one process in a data directory.
//	M2  Only Init creates the log's stream. Start recreates a missing feed, because a feed can be
//	    rebuilt from the log.
//	M3  Nothing is written or dispatched while the log is not trusted. Reads continue.
//	M4  The position of every claim is fsynced in the anchor before the send.
//	M5  The spool is replayed, and claims of earlier incarnations are ended, before anything is
//	    dispatched.
//	M6  A node stops the intake first, then the dispatcher, then the writer.
//	M7  A clean stop leaves the anchor at the end of the log.
//	M8  If any configuration file is invalid, none is loaded. A policy is loaded before the users
//	    and operations that came with it can be used (package rulesync).
//	M9  One of the nodes on a log leads. A standby takes over only from a leader that is silent or
//	    hands over, and a superseded leader becomes a standby (package leadership). Concurrent
//	    writers cannot disagree, because every append specifies the expected sequence number.
//	M10 A recovery deletes no damaged store, and updates the anchor only when the new store is
//	    complete and in place. It can therefore be interrupted at any point.
//	M11 An entry leaves the stream only after its segment is durable and verified, the feed and
//	    the backup have it, and the log and the anchor have the archived event. The stream and
//	    the archive together therefore contain every entry after a crash at any point.
//	M12 Decisions depend on the projection, never on a segment. A projection is complete before
//	    requests are accepted, so a missing segment cannot make a request look new. A log that
//	    lacks entries of the archive is not trusted.
//	M13 A migration deletes the old stream only when a verified copy is durable, and the anchor
//	    accepts the new stream only if the log records it. It can be resumed at any point.
package embedded
