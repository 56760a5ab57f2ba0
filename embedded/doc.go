// Package embedded runs an effectd node inside a Go program. To use a node that runs elsewhere, you
// need only [github.com/effectd/effectd/events/client].
//
// # Run a node
//
// Create the ledger with [Init] once, at installation. Keep its directory on a durable disk, because
// a new ledger has no record of earlier effects, and would repeat them.
//
//	_, err := embedded.Init(ctx, embedded.InitOptions{Data: "effectd-data"})
//
// Put your operation files in effectd-data/operations. Whenever the program starts, call [Start],
// and connect a client to the same directory:
//
//	node, err := embedded.Start(ctx, embedded.Options{Data: "effectd-data", Listen: "127.0.0.1:0"})
//	if err != nil {
//		return err
//	}
//	defer node.Stop(context.WithoutCancel(ctx))
//	c, err := client.Open(ctx, client.Config{Data: "effectd-data", User: "producer"})
//
// Open a task as the user "operator" before you submit effects. The examples are complete programs:
// in the first, the node calls a service, and in the second, it protects a function.
//
// # Components
//
// A node wires together the log, the writer, the projection, the dispatcher and the reconciler. The
// NATS server can be either embedded in the process or external.
//
//	requests ── quota, user, trace, denials, takeover ──▶ commands ──▶ local writer or the leader's
//	    └──▶ reads ◀── store: log, anchor, projection ◀────────────────────────────────┘
//	                       │  the ledger is trusted while the three agree
//	                       ├──▶ sender: dispatcher, reconciler ──▶ services
//	                       ├──▶ checkpoints, feed
//	                       └──▶ leadership: follow, take over, lead, step down ◀── rulesync
//
// Each component owns its state, and refers to the components that it depends on through named
// fields. A [Node] connects the components, and starts and stops them in the right order.
// [Recover], [Adopt], [Rebuild], [Move] and [OpenLog] operate on the data directory of a stopped
// node, and are implemented in internal/offline. Package internal/trust decides whether a node may
// write, and internal/safeguard watches the marks and writes the backup.
//
// At startup, [Start] verifies the stream's configuration, the anchor, the projection's position
// and every entry after that position. If any of these checks fails, the node serves only reads.
//
// The files part_*_test.go test single components. The tests of a whole node are in
// internal/effecttest, internal/clustertest and internal/recoverytest.
//
// The package maintains the following invariants:
//
//	M1  A lock ensures that only one process uses a data directory at a time.
//	M2  Start never creates the log's stream. It does recreate a missing feed, because the feed
//	    can be rebuilt from the log.
//	M3  While the log is not trusted, nothing is written or dispatched, but reads are still served.
//	M4  Before an effect is sent, the log position of its claim is fsynced to the anchor.
//	M5  Before anything is dispatched, the spool is replayed and any effects that earlier
//	    incarnations claimed without recording a result are marked as unknown. A new leader
//	    also first lets the corrections that are already queued stop their old requests. While
//	    the leader cannot read a correction, it holds the sends that the correction could stop.
//	M6  At shutdown, a node hands over, and then accepts no new work and grants no claim. It serves
//	    other requests until its sends have ended, and stops the writer last.
//	M7  After a clean shutdown, the anchor points to the end of the log.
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
package embedded
