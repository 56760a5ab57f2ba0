package offline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
)

// JoinOptions configures [Join].
type JoinOptions struct {
	Data     string
	NATSURL  string // the server that stores the log
	NKeyFile string // seed file of the ledger's NATS user
	// CA is the CA file that verifies the server's certificate. If empty, the system roots are
	// used.
	CA   string
	NATS natsconn.Settings // additional connection settings
	// Archive is the archive directory on this machine. If it is empty, the node reads segments
	// from the directory recorded in the log, and does not archive entries while it is the leader.
	Archive string
	Logger  *slog.Logger
	// Progress is called periodically while the log is verified.
	Progress func(what string, done, total uint64)
}

// JoinResult describes the ledger that [Join] joined.
type JoinResult struct {
	LedgerID string `json:"ledger_id"`
	Data     string `json:"data"`
	// Checked is the position up to which the log was verified. It is also recorded in the anchor.
	Checked events.Position `json:"checked"`
}

// Join creates a data directory for an additional node of a ledger that is stored on an external
// server. It verifies the whole log and records the log's last entry in the new node's anchor. It
// returns an error if verification fails. If Join is interrupted, calling it again resumes the
// work.
func Join(ctx context.Context, o JoinOptions) (r JoinResult, err error) {
	opts := site.WithDefaults(site.Options{Data: o.Data, NATSURL: o.NATSURL, NKeyFile: o.NKeyFile, NATS: o.NATS, Logger: o.Logger, Progress: o.Progress})
	conns, err := site.DialExternal(ctx, opts, home.TLSConfig{CA: o.CA})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, conns.Close(ctx)) }()
	if err := conns.CheckMaxPayload(natsserver.MaxPayload); err != nil {
		return r, fmt.Errorf("join: %w", err)
	}
	o.Progress = opts.Progress
	return joinLog(ctx, conns, o, home.InitOptions{}, func(*home.Home, aggregate.Head) error { return nil })
}

// joinLog verifies the log and sets up the directory. It calls `finish` once the anchor exists.
func joinLog(ctx context.Context, conns *site.Connections, o JoinOptions, begin home.InitOptions, finish func(*home.Home, aggregate.Head) error) (r JoinResult, err error) {
	js := conns.JS
	id, err := eventlog.MadeFor(ctx, js)
	if err != nil {
		return r, fmt.Errorf("join: %w", err)
	}
	if id == "" {
		return r, fmt.Errorf("join: the log stream on the server does not belong to any ledger")
	}
	log, err := eventlog.Attach(ctx, js, eventlog.Config{LedgerID: id, Archive: archive.NewSegments(o.Archive)})
	if errors.Is(err, eventlog.ErrUntrusted) && beginsAfterArchive(ctx, js) {
		err = errUncheckedLog
	}
	if err != nil {
		return r, fmt.Errorf("join: %w", err)
	}
	status, err := log.Status(ctx)
	if err != nil {
		return r, fmt.Errorf("join: %w", err)
	}
	head, err := auditLog(ctx, log, status.Fingerprint(id), func(done uint64) { o.Progress("check", done, max(done, status.LastSeq)) })
	if err == nil {
		err = checkMarksForJoin(ctx, js, marks.Peers{Conn: conns.Ledger, Ledger: id}, marks.Stream{Log: log, Known: head}, o.Archive, !begin.Unattended)
	}
	if err != nil {
		return r, fmt.Errorf("join: %w", err)
	}
	begin.Now, begin.External, begin.Joins = time.Now(), true, id
	begin.Settings = formatJoinedNodeConfig(status.Replicas, o.CA)
	if o.Archive != "" {
		begin.Settings += fmt.Sprintf("\n# Set \"keep\" to the same value as on the other nodes. The default is "+
			"30d.\narchive:\n  dir: %q\n", o.Archive)
	}
	mark := anchor.Mark{LedgerID: id, Fingerprint: head.Fingerprint, Seq: head.Seq, SHA256: head.SHA256, Time: head.Time}
	h, err := home.Init(o.Data, begin, func(h *home.Home) error {
		if err := anchor.Create(vfs.Default, h.AnchorDir(), mark); err != nil {
			return err
		}
		return finish(h, head)
	})
	if err != nil {
		return r, err
	}
	return JoinResult{LedgerID: string(id), Data: h.Dir(), Checked: head.Last}, nil
}

// formatJoinedNodeConfig returns the initial effectd.yaml of a joined node.
func formatJoinedNodeConfig(replicas int, ca string) string {
	text := fmt.Sprintf("# Settings for a node that has joined an existing ledger. Every setting is optional.\n\nreplicas: %d\n", replicas)
	if ca != "" {
		text += fmt.Sprintf("tls:\n  ca: %q\n", ca)
	}
	return text + "\n# The node's name in the log. effectd appends a unique ID to it. The default is the host name.\n# node: node\n"
}

// auditLog verifies the whole log, which must belong to the given store, and returns its head.
func auditLog(ctx context.Context, log *eventlog.Stream, store events.Digest, step func(done uint64)) (head aggregate.Head, err error) {
	a, scratch := audit.New(), home.ScratchStore()
	defer func() { _ = scratch.Close() }()
	a.Keep(scratch, aggregate.Resident)
	for last := uint64(0); ; step(last) {
		entries, err := log.Read(ctx, last+1, 0)
		if err != nil {
			return head, err
		}
		if len(entries) == 0 {
			break
		}
		for _, s := range entries {
			a.Entry(s)
			last = s.Seq
		}
		if err := a.Unread(); err != nil {
			return head, err
		}
	}
	if first := a.Report().First; first != nil {
		return head, trust.NewDistrustError(first.Position.Seq, fmt.Sprintf("%s: %s", first.Code, first.Message))
	}
	head = a.State().Head()
	if head.Seq == 0 {
		return head, errors.New("the log is empty because effectd init did not finish")
	}
	if head.Fingerprint != store {
		return head, errUncheckedLog
	}
	return head, nil
}

// errUncheckedLog keeps a new node from being the first to trust a restored log, because it has no
// anchor with which to detect missing entries.
var errUncheckedLog = errors.New("the log was restored or copied to this server, and not every node has checked it yet; run effectd " +
	"recover with --nats on each existing node first, or with --accept-loss if a node's data directory is lost")

// readsPerElection is the number of timed-out reads that outlast the election of a stream's leader.
const readsPerElection = 4

// checkMarksForJoin compares the log with the marks that a node without a data directory can reach.
// [Bootstrap] omits the backup, because its node inherits that mark, and can then run recover.
func checkMarksForJoin(ctx context.Context, js jetstream.JetStream, peers marks.Peers, log marks.Stream, archiveDir string, withBackup bool) error {
	sources := trust.Sources{Facts: trust.Facts{IsShared: true}, Ledger: peers.Ledger, JS: js, Log: log.Log, Head: log.Known,
		Archive: &trust.ArchiveMarkReader{Ledger: peers.Ledger, Dir: archiveDir}, UsesNotedBackup: withBackup}
	e, err := trust.Gather(ctx, sources)
	// The first node may just have created the feed. Until its replicas have elected a leader, the
	// servers describe the stream, but drop a read without a reply.
	for n := 1; n < readsPerElection && err == nil && errors.Is(e.StreamsErr, context.DeadlineExceeded); n++ {
		e, err = trust.Gather(ctx, sources)
	}
	if err != nil {
		return err
	}
	switch v := trust.Judge(e); {
	case v.MayWrite():
		return e.StreamsErr
	case v.Cause == wire.CauseRestoring:
		return errUncheckedLog
	default:
		return errors.Join(e.AsError(v), trust.PublishConflicts(ctx, js, peers, e.Conflicts, ""))
	}
}
