package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/projector/anchor"
)

// BootstrapOptions configures [Bootstrap].
type BootstrapOptions struct {
	site.Options
	// Create allows a new ledger if there is no evidence of an earlier one.
	Create bool
	// Waiting is called with the reason whenever an attempt fails and will be repeated.
	Waiting func(reason error)
}

// Bootstrap prepares an empty data directory for embedded.Start, and does nothing to a prepared one. It
// joins the ledger on the external server, or else restores the ledger in the backup, or else creates
// a ledger if o.Create is set (invariant M15).
//
// It retries until one of these succeeds or ctx is canceled, except after an error that only the
// node's own settings can cause, such as a wrong root key. It can be interrupted at any point, and
// can run on several nodes at once.
func Bootstrap(ctx context.Context, o BootstrapOptions) error {
	o.Options = site.WithDefaults(o.Options)
	for pause := 500 * time.Millisecond; ; pause = min(pause+pause/4, 5*time.Second) {
		began := time.Now()
		err := attemptBootstrap(ctx, o)
		if err == nil || errors.As(err, new(finalError)) {
			return err
		}
		if o.Waiting != nil && ctx.Err() == nil {
			o.Waiting(err)
		}
		// The random part separates nodes that want their turn at the same time.
		if !wait.For(ctx, rand.N(pause)+min(time.Since(began), time.Minute)) {
			return fmt.Errorf("%w while waiting: %w", ctx.Err(), err)
		}
	}
}

// A finalError is a failure that a retry cannot fix.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// A bootstrapAttempt looks at the directory, the server and the backup once, and acts on them.
type bootstrapAttempt struct {
	BootstrapOptions
	home        *home.Home // has no ledger yet
	config      home.Config
	backup      string
	isRestoring bool         // the directory has an unfinished restore
	server      *serverState // nil if the server is embedded
	running     []marks.Peer // the nodes that were running before this one read the log
}

func attemptBootstrap(ctx context.Context, o BootstrapOptions) (err error) {
	b := &bootstrapAttempt{BootstrapOptions: o}
	if b.home, err = home.Inspect(o.Data, o.Config); errors.Is(err, home.ErrExists) {
		return nil
	}
	if err == nil {
		err = b.readSettings()
	}
	if err != nil {
		return finalError{err}
	}
	if o.NATSURL != "" {
		conns, err := site.DialExternal(ctx, o.Options, b.config.TLS)
		if err != nil {
			return fmt.Errorf("%w; the server must be running with the configuration from effectd nats-config", err)
		}
		defer func() { _ = conns.Close(ctx) }() // only an embedded server can fail to close
		if b.server, err = inspectServer(ctx, conns); err != nil {
			return err
		}
		if b.server.hasLedger {
			if err := b.join(ctx); !errors.Is(err, errUncheckedLog) || b.backup == "" {
				return err
			}
		}
	}
	absent := errors.New("no backup is configured")
	if b.backup != "" {
		_, end, err := openExistingBackup(ctx, b.backup)
		if err == nil {
			return b.restore(ctx, end)
		}
		absent = err
		if !errors.Is(err, backupstore.ErrAbsent) {
			return fmt.Errorf("cannot tell whether the backup in %s has a ledger: %w", b.backup, err)
		}
	}
	switch {
	case b.server != nil && b.server.hasLedger:
		return errUncheckedLog
	case !o.Create:
		return fmt.Errorf("no ledger was found, and %w; check the settings, or use --bootstrap=create if this is meant to be a new ledger", absent)
	}
	return b.create(ctx)
}

func (b *bootstrapAttempt) readSettings() (err error) {
	if err := b.home.CheckVacant(); err != nil {
		return err
	}
	b.home.UseBackup(b.Backup)
	if b.config, err = b.home.LoadConfig(); err != nil {
		return err
	}
	if b.Options, err = site.WithRootKeys(b.Options); err != nil {
		return err
	}
	if err := b.RootKeys.CheckBackup(b.config.Backup); err != nil {
		return err
	}
	b.backup = cmp.Or(b.config.Backup, b.config.WithheldBackup())
	r, err := b.home.Restoration()
	b.isRestoring = r != nil
	if b.isRestoring && len(r.Backups) > 0 {
		b.backup = r.Backups[0]
	}
	return err
}

func (b *bootstrapAttempt) join(ctx context.Context) error {
	if b.backup != "" {
		// After any other error, it is the node's first start that waits.
		if _, err := trust.ReadBackupMark(ctx, b.backup, b.server.ledger); errors.Is(err, trust.ErrOtherLedger) {
			return fmt.Errorf("the node did not join ledger %s, because the backup in %s does not match: %w", b.server.ledger, b.backup, err)
		}
	}
	sources := site.KeySources{Options: b.Options, Ledger: b.server.ledger, Backup: b.backup, JS: b.server.js}
	if _, err := sources.Find(ctx, func(*keyring.Keyring) bool { return true }); errors.Is(err, keyring.ErrWrongKey) {
		return finalError{fmt.Errorf("cannot decrypt the ledger's keys, so the node did not join: %w; check %s", err, b.RootKeys.Source())}
	}
	var err error
	if b.running, err = (marks.Peers{Conn: b.server.conns.Ledger, Ledger: b.server.ledger}).Ask(ctx); err != nil {
		return err
	}
	o := JoinOptions{Data: b.Data, Archive: b.config.Archive.Dir, Progress: b.Progress}
	setup := home.InitOptions{Config: b.Config, Unattended: true}
	r, err := joinLog(ctx, b.server.conns, o, setup, func(h *home.Home, head aggregate.Head) error {
		return errors.Join(b.inheritBackup(ctx, h), b.noteReplacedNodes(h, head), inheritLimits(h, head), b.copyAnchor(h, false))
	})
	if err == nil {
		b.Logger.Info("joined the ledger on the NATS server", "ledger", r.LedgerID)
	}
	return markFinal(err)
}

// inheritBackup makes the ledger's backup a mark of the new node, as it was of the node that this one
// replaces. Beside a node that trusts the log, a directory is that node's own, even if its path is
// the same.
func (b *bootstrapAttempt) inheritBackup(ctx context.Context, h *home.Home) error {
	notes, err := marks.ReadNotes(ctx, b.server.js)
	if err != nil || notes.Backup == "" {
		return err
	}
	if _, hasTrustedPeer := trust.MarksOfPeers(b.running); hasTrustedPeer && !objectstore.IsURL(notes.Backup) {
		return nil
	}
	return marks.Memory{Backup: notes.Backup}.Save(h.Dir())
}

// inheritLimits gives a new node the defaults of a restored node that shares its effectd.yaml. It does
// so only if the file then matches the log, so that an older file still matches its own revision.
func inheritLimits(h *home.Home, head aggregate.Head) error {
	c, err := h.LoadConfig()
	if err != nil || !c.NamesLimits() || c.WithDefaultLimits(head.Limits).LedgerLimits() != head.Limits {
		return err
	}
	return h.SetDefaultLimits(c, head.Limits)
}

// noteReplacedNodes records the stopped nodes that had this node's name with another data directory,
// as a pod does before it loses its volume.
func (b *bootstrapAttempt) noteReplacedNodes(h *home.Home, head aggregate.Head) error {
	memory, err := marks.LoadMemory(h.Dir())
	if err != nil {
		return err
	}
	memory.Replaced = marks.ReplacedNodes{}
	for name, life := range head.Nodes {
		isRunning := slices.ContainsFunc(b.running, func(p marks.Peer) bool { return p.Node == name })
		if name == b.config.Node+"-"+nodeID(name) && !isRunning {
			memory.Replaced[name] = life.Incarnation
		}
	}
	// Without a node that trusts the log, the stopped nodes' anchors may be the only sign of a rollback.
	if _, hasTrustedPeer := trust.MarksOfPeers(b.running); !hasTrustedPeer || len(memory.Replaced) == 0 {
		return nil
	}
	return memory.Save(h.Dir())
}

// restore restores the ledger whose backup has the given end.
func (b *bootstrapAttempt) restore(ctx context.Context, end backupstore.End) error {
	if s := b.server; s != nil {
		switch {
		case s.hasLog && s.ledger != end.LedgerID:
			return fmt.Errorf("the server has an unfinished log of ledger %q, but the backup in %s belongs to ledger %s", s.ledger, b.backup, end.LedgerID)
		case s.last > end.Seq && !b.isRestoring:
			return errUncheckedLog
		}
		release, err := s.takeTurn(ctx)
		if err != nil {
			return err
		}
		defer release()
		// A running node has an anchor, with which the restore may need no gap.
		if err := s.checkNoNodeRuns(ctx); err != nil {
			return fmt.Errorf("%w, so the backup was not restored; follow the instructions in that node's status", err)
		}
	}
	if begun := b.home.LedgerID(); begun != "" && !b.isRestoring {
		return finalError{fmt.Errorf("%s was being set up for ledger %s, but the backup in %s has ledger %s; to restore that ledger, make "+
			"sure that none of its nodes is running, and use an empty data directory", b.home.Dir(), begun, b.backup, end.LedgerID)}
	}
	opts := b.Options
	opts.Private.IsUnattended, opts.Private.KeepsConfig = true, b.home.HasOwnConfigDir() && site.PathExists(b.home.PolicyFile())
	r, err := Restore(ctx, opts, b.backup)
	if err == nil {
		b.Logger.Warn("restored the ledger from its backup; if it replaces the original, review it, and run effectd ledger confirm-place --take-backup; "+home.TakeBackupWarning,
			"ledger", r.LedgerID, "backup", b.backup, "last_good", r.LastGood)
		if r.NeedsRaisedLimit {
			b.Logger.Warn("the log has room for new effects only with the log_bytes in effectd.yaml, so add --rules files to confirm-place")
		}
		if missing := r.MissingPayloads; len(missing) > 0 {
			b.Logger.Warn("the backup lacks protected payloads, so their effects cannot be sent, and their results cannot be read",
				"count", len(missing), "first_effects", missing[:min(len(missing), 10)])
		}
		return nil
	}
	err = fmt.Errorf("restore from %s: %w", b.backup, err)
	if errors.Is(err, backupstore.ErrUnreachable) || errors.Is(err, ErrRestoreUnfinished) && b.server != nil && !errors.Is(err, ErrNoRoom) {
		return err
	}
	return finalError{err}
}

// markFinal marks the errors with which [home.Init] refuses a directory.
func markFinal(err error) error {
	if errors.Is(err, home.ErrExists) || errors.Is(err, home.ErrUnfinished) {
		return finalError{err}
	}
	return err
}

// copyAnchor copies the new anchor to the directory that the options specify. An anchor that is
// already there is a mark, and is kept unless `replace` is set.
func (b *bootstrapAttempt) copyAnchor(h *home.Home, replace bool) error {
	if b.Anchor == "" {
		return nil
	}
	mark, err := anchor.Read(vfs.Default, h.AnchorDir())
	if err == nil {
		err = atomicfile.MkdirAll(b.Anchor, 0o700)
	}
	if file := filepath.Join(b.Anchor, "anchor"); err == nil && replace && site.PathExists(file) {
		err = os.Remove(file)
	}
	if err == nil {
		err = anchor.Create(vfs.Default, b.Anchor, mark)
	}
	if errors.Is(err, anchor.ErrExists) {
		return nil
	}
	return err
}
