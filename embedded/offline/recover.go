package offline

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/fork"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
)

// RecoverOptions configures [Recover].
type RecoverOptions struct {
	site.Options
	// the kind of copy to recover from ("backup", "export" or "nats"), which is recorded in the log
	From string
	// AcceptLoss allows recovery even if entries or the anchor are missing. The owner must then
	// confirm the loss, and all open effects become unknown.
	AcceptLoss bool
	// Entries iterates over the copy of the log from its first entry, calling `use` for each entry
	// in order. It may be called more than once.
	Entries func(ctx context.Context, use func(events.Stored) error) error
	// Beside is an optional backup directory from which missing payloads and queued requests are
	// restored.
	Beside string

	backup backupSource // empty unless the copy is a continuous backup
}

// Recovered describes a completed recovery.
type Recovered struct {
	LedgerID string          `json:"ledger_id"`
	Data     string          `json:"data"`
	From     string          `json:"from"`
	LastGood events.Position `json:"last_good"`
	// number of entries that were found only in the damaged store
	Own     uint64 `json:"own"`
	Damaged string `json:"damaged,omitzero"` // where the damaged store was moved
	// Fresh lists the auxiliary streams that were missing and were recreated empty.
	Fresh []string      `json:"fresh,omitzero"`
	Store events.Digest `json:"store_fingerprint"` // fingerprint of the new store
	// DeniedRequests is the number of requests that will not be processed, because they were only in
	// a copy of the queue that is older than the log. Each has a denial.
	DeniedRequests int `json:"denied_requests,omitzero"`
	// Unconfirmed is true if the owner must confirm that the ledger continues without the missing
	// history.
	Unconfirmed bool `json:"unconfirmed,omitzero"`
	// Awaits names the nodes, separated by commas, whose anchors have not been compared with the log
	// yet. No node writes until each of them has run recover, or the owner has accepted the loss.
	Awaits string `json:"awaits,omitzero"`
	// Unread describes the required marks with which the log could not be compared, and what to do.
	// The node waits for them.
	Unread string `json:"unread,omitzero"`
	// BackupWithheld is true if the ledger does not write to the original's backup and archive until
	// [PlaceOptions.TakeBackup].
	BackupWithheld bool `json:"backup_withheld,omitzero"`
	// Verdict is why the node will not write yet, if there is a reason.
	trust.Verdict
	// AlreadySent is the number of another copy's sends that were recorded as already sent.
	AlreadySent int `json:"already_sent,omitzero"`
	// MissingKey is the file of the payload key, if the ledger needs that key and no keyring supplied it.
	MissingKey string `json:"missing_key,omitzero"`
	// MissingPayloads lists the effects whose protected payloads were still kept at the log's last
	// entry, and are neither in the store nor in the backup.
	MissingPayloads []events.EffectID `json:"missing_payloads,omitzero"`
	// NeedsRaisedLimit is true if the log has room for new effects only with the log_bytes in
	// effectd.yaml, which a confirmation loads if [PlaceOptions.Rules] is "files".
	NeedsRaisedLimit bool `json:"needs_raised_limit,omitzero"`

	Resumption Resumption `json:"-"`
}

// Recover rebuilds the log of a stopped node in a new store. It reads the entries from a copy of
// the log, and then adds any later entries that the damaged store still has.
//
// The rebuilt log must contain an identical copy of every entry that a mark or the projection
// records. If it does not, Recover fails without changing anything. If Recover is interrupted,
// the next call starts over.
//
// A running node that is not writing stops with embedded.ErrConfirmed, and Recover waits for Node.Stop.
// embedded.Start then blocks until Recover has returned.
//
// If o.NATSURL is set, Recover writes the copy to that server instead, and then behaves like
// [Adopt].
func Recover(ctx context.Context, o RecoverOptions) (r Recovered, err error) {
	if o.AcceptLoss {
		if err := restoreHome(ctx, o); err != nil {
			return r, fmt.Errorf("recover: %w", err)
		}
	}
	if h, err := home.Open(o.Data, o.Config); err == nil && o.Beside != "" {
		if err := checkPayloadKey(ctx, h, o.Options, o.Beside); err != nil {
			return r, fmt.Errorf("recover: %w", err)
		}
	}
	if o.NATSURL != "" {
		return adopt(ctx, o)
	}
	n, err := requestOffline(ctx, o.Options)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, n.dir.Release(ctx)) }()
	rec, mark, err := n.newRecovery(ctx, o.From, o.AcceptLoss)
	if err != nil {
		return r, err
	}
	rec.begin(ctx, o.Beside, o.backup)
	rec.dirs, err = prepareStoreDirs(n.dir.Home, mark.Fingerprint, rec.staleStreams()...)
	if rec.dirs == nil {
		return r, fmt.Errorf("recover: %w", err)
	}
	if err != nil {
		return r, rec.abandonStore(ctx, o.Entries, fmt.Errorf("recover: %w", err))
	}
	rec.fetchPayloadKey(ctx)
	end, err := rec.run(ctx, o.Entries)
	if err != nil {
		return r, rec.abandonStore(ctx, o.Entries, err)
	}
	if err := rec.requireLossConfirmation(end); err != nil {
		return r, errors.Join(err, rec.dirs.abandon())
	}
	if err := rec.dirs.swap(); err != nil {
		return r, err
	}
	if err := n.finishRecovery(ctx, end); err != nil {
		return r, err
	}
	rec.installDerived()
	err = rec.dirs.finish()
	r = rec.result(end)
	r.Damaged = rec.dirs.archived
	err = errors.Join(err, rec.addVerdict(ctx, &r))
	return r, err
}

// newRecovery prepares to recover the log. It also returns the [anchor.Mark] that is currently
// stored in the anchor.
func (n *offlineNode) newRecovery(ctx context.Context, from string, acceptLoss bool) (*recovery, anchor.Mark, error) {
	_, _, mismatch, err := n.dir.Home.Place(n.dir.Config)
	if err == nil {
		err = trust.CheckNotLeft(n.dir)
	}
	if err != nil {
		return nil, anchor.Mark{}, err
	}
	f := &recovery{node: n, from: from, logPass: newLogPass(home.ScratchStore()), acceptLoss: acceptLoss, historyMissing: acceptLoss || mismatch != ""}
	n.dir.OnRelease(func(context.Context) error { return f.close() })
	var mark anchor.Mark
	n.anchor, mark, err = trust.OpenAnchor(n.dir)
	if n.anchor != nil {
		n.dir.OnRelease(func(context.Context) error { return n.anchor.Close() })
	}
	if err == nil {
		f.anchor, f.ownStore = trust.AnchorMark(mark), mark.Fingerprint
	} else {
		f.anchorErr = err
		if !acceptLoss && n.dir.Options.NATSURL == "" || from == trust.MigrationSource {
			return nil, mark, incompleteError{err}
		}
	}
	return f, mark, f.readOwnMarks(ctx)
}

// A recovery holds the state needed to rebuild the log in a new store, or to verify a store that
// has already been restored.
type recovery struct {
	node *offlineNode
	from string
	logPass
	evidence
	queueEvidence
	dirs           *storeDirs // nil if the log has already been restored and only needs to be verified
	log            *eventlog.Stream
	salvaged       uint64
	recreated      []string
	backupDir      string         // backup directory, or ""
	acceptLoss     bool           // allow previously seen entries to be missing
	historyMissing bool           // the log may be missing part of the ledger's history
	gapStart       events.Instant // time at which the missing history began
	keepsAll       bool           // stop purging archived entries from the new stream
	// migrated is the status of the source stream when an undamaged log is being migrated. It is
	// nil when a damaged log is being recovered.
	migrated *eventlog.Status
	// These fields describe the sends in a forked backup that the recovery gives up.
	otherSends int
	otherKeys  fork.KeysByOperation

	backup           backupSource
	entries          *bulkPublisher // fills the log of a new embedded store
	needsRaisedLimit bool

	payloads        *payloadChoice // nil until the payloads have been chosen
	missingPayloads []events.EffectID
}

// run copies the entries from source into the new store, and then appends an entry that records the
// recovery.
func (rec *recovery) run(ctx context.Context, source func(context.Context, func(events.Stored) error) error) (m anchor.Mark, err error) {
	server, err := natsserver.Start(ctx, natsserver.Options{StoreDir: rec.dirs.next, Unsynced: true, Logger: rec.node.dir.Options.Logger})
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, server.Shutdown(context.WithoutCancel(ctx))) }()
	conn, err := server.Conn(ctx, natsserver.Ledger)
	if err != nil {
		return m, err
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	if err != nil {
		return m, err
	}
	if err := rec.createStoreLog(ctx, js); err != nil {
		return m, fmt.Errorf("recover: %w", err)
	}
	if err := rec.createAuxStreams(ctx, js, 1, false); err != nil {
		return m, err
	}
	server.BoundCaches()
	if err := rec.addAll(ctx, rec.backup.skipTo(rec.backup.firstNeeded(), source)); err != nil {
		return m, fmt.Errorf("recover from %s: %w", rec.from, err)
	}
	if err := rec.entries.flush(ctx); err != nil {
		return m, fmt.Errorf("recover: %w", err)
	}
	if err := rec.checkOmittedEntries(ctx, js); err != nil {
		return m, fmt.Errorf("recover: %w", err)
	}
	if err := rec.extend(ctx); err != nil {
		return m, err
	}
	if err := rec.entries.flush(ctx); err != nil {
		return m, fmt.Errorf("recover: %w", err)
	}
	if err := rec.validate(ctx); err != nil {
		return m, err
	}
	if err := rec.readOtherSide(ctx); err != nil {
		return m, err
	}
	if err := rec.concludeAlone(); err != nil {
		return m, err
	}
	if err := rec.checkStoreLogFits(ctx); err != nil {
		return m, fmt.Errorf("recover: %w", err)
	}
	if err := rec.restorePayloads(ctx, js, false); err != nil {
		return m, err
	}
	if err := rec.recoverQueue(ctx, js, rec.migrated != nil); err != nil {
		return m, err
	}
	if m, err = rec.recordRecovery(ctx); err != nil {
		return m, err
	}
	rec.finishDerived(ctx, m)
	if err := rec.limitStoreLog(ctx, js); err != nil {
		return m, fmt.Errorf("recover: %w", err)
	}
	return m, rec.dirs.writeMarker(m.Fingerprint)
}

// createAuxStreams recreates any auxiliary streams that are missing. It skips the payload stream if
// there is no payload key, as is the case for ledgers that predate protected payloads.
func (rec *recovery) createAuxStreams(ctx context.Context, js jetstream.JetStream, replicas int, isLogIntact bool) error {
	if err := rec.prepareQueue(ctx, js, isLogIntact); err != nil {
		return fmt.Errorf("recover %s: %w", wire.RequestStream, err)
	}
	cfg := rec.node.dir.Config
	in := site.IntakeConfig(cfg, replicas)
	creates := map[string]func() error{
		wire.RequestStream: func() error { return site.DiscardResult(js.CreateStream(ctx, in.RequestStream())) },
		wire.DenialStream:  func() error { return site.DiscardResult(js.CreateStream(ctx, in.DenialStream())) },
	}
	if rec.isLeftToRepair {
		delete(creates, wire.RequestStream)
	}
	if key, err := site.LoadPayloadKey(rec.node.dir.Home); err == nil {
		creates[wire.PayloadStream] = func() error { return sealed.Create(ctx, js, site.SealedStoreConfig(cfg, replicas), key) }
	}
	for name, create := range creates {
		_, err := js.Stream(ctx, name)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			rec.recreated = append(rec.recreated, name)
			err = create()
		}
		if err != nil {
			return fmt.Errorf("recover %s: %w", name, err)
		}
	}
	slices.Sort(rec.recreated)
	return nil
}

// add audits the next entry, and appends it to the new store.
func (rec *recovery) add(ctx context.Context, s events.Stored) error {
	return rec.addWith(ctx, s, func() { rec.audit.Entry(s) })
}

// addWith is like [recovery.add], with a function that passes the entry to the audit.
func (rec *recovery) addWith(ctx context.Context, s events.Stored, auditEntry func()) error {
	switch {
	case s.LedgerID != rec.node.dir.Home.LedgerID():
		return trust.NewDistrustError(s.Seq, "the entry belongs to another ledger")
	case s.Seq != rec.Last+1:
		return trust.NewDistrustError(rec.Last+1, "missing")
	}
	rec.observe(&s)
	auditEntry()
	if rec.dirs != nil {
		if s.Prev != rec.SHA256 {
			return trust.NewDistrustError(s.Seq, "broken hash chain: the entry does not contain the hash of the previous entry")
		}
		if err := rec.storeEntry(ctx, s); err != nil {
			return err
		}
	}
	return rec.advance(&s)
}

// extend appends the entries that come after the end of the recovery source. The damaged store
// takes precedence, because the archive may continue with another history. It is left to
// [recovery.validate] to decide whether the resulting log is complete.
func (rec *recovery) extend(ctx context.Context) error {
	if rec.migrated != nil {
		return nil
	}
	log, storeEnd, damage := rec.openDamagedStore(ctx)
	defer func() { rec.isStoreBehind = storeEnd < rec.ServedSeq }()
	if damage != nil {
		hadStore := storeEnd > 0 || rec.anchorErr == nil // a restore into a new directory has neither
		if hadStore {
			rec.node.dir.Options.Logger.Warn("cannot salvage any entries from the damaged store", "error", damage)
		}
	} else if err := rec.checkNotReplacing(ctx, log, storeEnd); err != nil {
		return err
	} else if err := rec.salvage(ctx, log); err != nil {
		return err
	}
	last := rec.Last
	err := rec.readArchiveAfter(ctx, last, rec.SHA256, func(s events.Stored) error { return rec.add(ctx, s) })
	if err != nil || damage != nil || rec.Last == last {
		return err
	}
	rec.salvaged = 0
	return rec.salvage(ctx, log)
}

// openDamagedStore returns the damaged store's log. Even if that fails, it returns the last entry
// that the store is known to have had.
func (rec *recovery) openDamagedStore(ctx context.Context) (log *eventlog.Stream, end uint64, err error) {
	n := rec.node
	conns, err := n.connectToCopy(ctx, rec.dirs.damagedDir())
	if err != nil {
		return nil, 0, err
	}
	log, err = eventlog.Salvage(ctx, conns.JS, site.WithArchive(eventlog.Config{LedgerID: n.dir.Home.LedgerID()}, n.dir.Config))
	return log, readStoreEnd(ctx, conns.JS, n.dir.Home.LedgerID()), err
}

// salvage appends the next entries from the damaged store, up to its first damaged entry.
func (rec *recovery) salvage(ctx context.Context, log *eventlog.Stream) (err error) {
	for err == nil {
		var entries []events.Stored
		entries, err = log.Read(ctx, rec.Last+1, 0)
		for _, s := range entries {
			if s.Prev != rec.SHA256 {
				return nil // the damaged store's log diverges from the source
			}
			if err := rec.add(ctx, s); err != nil {
				return err
			}
			if s.Seq >= log.First() {
				rec.salvaged++
			}
		}
		if len(entries) == 0 {
			break
		}
	}
	// An entry in a newer format is not damaged, so return an error rather than lose the entry by
	// skipping it.
	if errors.Is(err, events.ErrNewer) {
		return fmt.Errorf("recover: read the damaged store: %w", err)
	}
	if err != nil {
		rec.node.dir.Options.Logger.Warn("cannot salvage more entries from the damaged store", "error", err)
	}
	return ctx.Err()
}

// validate returns an error if the recovered log is missing entries that were seen before, or if it
// fails the audit after the anchored entry. Audit findings up to the anchored entry are ignored,
// because those entries are known to belong to this ledger.
func (rec *recovery) validate(ctx context.Context) error {
	if rec.Last == 0 {
		return trust.NewDistrustError(1, "no log entries are left to recover")
	}
	if err := rec.compareMarks(ctx); err != nil {
		return err
	}
	// The archive always lags far behind the log, so an anchor that is even older cannot prove that
	// the log is complete.
	if rec.Last <= rec.archivedAhead() && !rec.acceptLoss {
		return incompleteError{trust.NewDistrustError(rec.Last+1, "the archive is newer than the anchor, and the log always "+
			"extends beyond the archive, so the latest entries must be missing from every recovery source")}
	}
	if first := rec.audit.FirstFinding(); first != nil && (rec.acceptLoss || first.Position.Seq > rec.anchor.Seq) {
		return trust.NewDistrustError(first.Position.Seq, fmt.Sprintf("%s: %s", first.Code, first.Message))
	}
	return nil
}

// recordRecovery appends an entry that records the recovery, if the store is new or history is
// missing. It returns the [anchor.Mark] that the caller should write to the anchor.
func (rec *recovery) recordRecovery(ctx context.Context) (m anchor.Mark, err error) {
	id := rec.node.dir.Home.LedgerID()
	status, err := rec.log.Status(ctx)
	if err != nil {
		return m, err
	}
	state, fingerprint := rec.audit.State(), status.Fingerprint(id)
	if rec.historyMissing {
		rec.gapStart = rec.findGapStart(ctx)
	}
	writer := events.Incarnation(site.NewID())
	if commands := rec.listCommands(status, writer); len(commands) > 0 {
		// A gap supersedes only the marks that are older than it, whatever this machine's clock says.
		newest := rec.newestConflict()
		if rec.historyMissing {
			newest = max(newest, rec.Time)
		}
		ahead := max(0, (newest+1).Sub(site.Now().Wall)-state.Head().Clock.Offset())
		read := func() ledger.Reading { r := site.Now(); r.Wall = r.Wall.Add(ahead); return r }
		l := ledger.New(ledger.Config{Writer: writer, Read: read, Entropy: rand.Reader}, rec.log, state)
		defer leadership.Spawn(context.WithoutCancel(ctx), l.Run)()
		for _, c := range commands {
			if err := leadership.AsError(l.Do(ctx, events.SystemActor, c)); err != nil {
				return m, fmt.Errorf("recover: %w", err)
			}
		}
		state = l.State()
	}
	head := state.Head()
	return anchor.Mark{LedgerID: id, Fingerprint: fingerprint, Seq: head.Seq, SHA256: head.SHA256, Time: head.Time}, nil
}

// listCommands returns the commands that record the recovery to a store. If there is anything to
// record, they also switch a log that this version does not write.
func (rec *recovery) listCommands(status eventlog.Status, writer events.Incarnation) (all []aggregate.Command) {
	state, d := rec.audit.State(), rec.node.dir
	store := status.Fingerprint(d.Home.LedgerID())
	head, recovered := state.Head(), aggregate.RecoverLedger{From: rec.from, Fingerprint: store, HistoryMissing: rec.historyMissing, Since: rec.gapStart}
	keys, isNewStore := rec.listAlreadySent(), head.Fingerprint != store
	if isNewStore {
		all = append(all, recovered)
	}
	hasRecords := isNewStore || rec.historyMissing || len(keys) > 0
	if hasRecords && !state.IsWritable() {
		all = append(all, aggregate.OpenLedger{LedgerID: head.LedgerID, Writer: writer, Node: d.Name(), Program: site.Program, Limits: head.Limits,
			Fingerprint: store, Store: site.DescribeStore(d.Options.NATSURL == "", status), Upgrade: true})
	}
	// In a store that is in use, the keys precede the gap, so that an interruption leaves the fork open.
	all = append(all, keys...)
	hasGap := isNewStore && state.Format() > 1 // format 1 cannot record a gap
	if rec.historyMissing && !hasGap {
		all = append(all, recovered)
	}
	return all
}

func (rec *recovery) result(m anchor.Mark) Recovered {
	restored, _ := rec.node.dir.Home.Restoration() // the recovery has just read it
	return Recovered{LedgerID: string(m.LedgerID), Data: rec.node.dir.Home.Dir(), From: rec.from, LastGood: rec.LastGood, Own: rec.salvaged, Fresh: rec.recreated, DeniedRequests: rec.deniedRequests, Store: m.Fingerprint, Unconfirmed: rec.historyMissing,
		AlreadySent: rec.otherSends, MissingKey: rec.findMissingKey(), BackupWithheld: restored != nil,
		MissingPayloads: rec.missingPayloads, NeedsRaisedLimit: rec.needsRaisedLimit, Resumption: rec.describeResumption()}
}
