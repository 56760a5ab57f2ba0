package rulesync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// Config connects a [Syncer] to the rest of its node. All fields except Server are required.
type Config struct {
	Home     *home.Home
	Settings home.Config       // the settings that the node started with
	Self     events.Dispatcher // this node and its incarnation
	Ledger   Ledger
	Log      Log
	// HasDenials reports whether the stream of denials is available.
	HasDenials func() bool
	// Index finds events without reading the log, in the entries up to `last`.
	Index     func(context.Context) (_ replay.Lookup, last uint64)
	Consumers *provision.Registry
	// Server is the embedded NATS server. If it is nil, the server is external, and other nodes may
	// share the log.
	Server    Server
	JetStream jetstream.JetStream
	Replicas  int
	// Secret returns the value of an operation's secret on this node.
	Secret func(name string) (string, bool)
	// ReloadTLS reloads the node's certificate.
	ReloadTLS func() error
	// FinishPolicyCheck ends the waiting effects that the policy in the log does not allow. It is called
	// before a node that starts as the leader replaces that policy.
	FinishPolicyCheck func(context.Context) error
	// GrowLog raises the size limit of the log's stream.
	GrowLog func(ctx context.Context, bytes int64)
	// Announce publishes the result of the last load. It is never called concurrently.
	Announce func(nodefile.Reload) error
	// ReportProblem sets the problem of the configuration files in the status. An empty message
	// clears it.
	ReportProblem func(message string)
	// RootKeys are the node's. A load refuses settings with which the node would not start again.
	RootKeys home.RootKeys
	// Watch makes the revision in effectd.yaml decide whether the files are loaded (invariant S8).
	Watch bool
	// KeepRules makes a start load no files.
	KeepRules bool
	Logger    *slog.Logger
}

// Ledger submits commands to the leader, which may be this node.
type Ledger interface {
	State() *aggregate.State
	// DoSystem submits a system command. If the ledger refuses the command, DoSystem returns the
	// refusal as an error.
	DoSystem(context.Context, aggregate.Command) error
	Now() (at events.Instant, trusted bool)
	Distrusted() string
	HasWriter() bool
	Adopted() <-chan struct{}
}

// Log reads the ledger's entries.
type Log interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
}

// Server authenticates users.
type Server interface {
	SetUsers([]events.User) error
}

// A Syncer keeps the log and the node's users in sync with the configuration files. It is safe for
// concurrent use.
type Syncer struct {
	cfg Config

	mu       sync.Mutex      // held while loading files or authorizing users
	result   nodefile.Reload // the result of the last load
	refusal  error           // the error in result.Refused, while that is set
	changes  changes         // what the current load has recorded so far
	withheld []string        // the files that the last full load skipped; see [home.Basis.Withheld]
	// doubtful has the contracts of the last full load if another version stayed in force, and is otherwise nil.
	doubtful []*operation.Contract

	isAnnounced bool // [Syncer.Announce] has been called
	isStarting  bool // the current load is that of [Syncer.LoadAtStart]
	wasStandby  bool // the node started as a standby
}

// New returns a Syncer. It does not load any files.
func New(cfg Config) *Syncer { return &Syncer{cfg: cfg} }

func (s *Syncer) isLogShared() bool { return s.cfg.Server == nil }

// Reload loads the configuration files while the node is running, and announces the result.
func (s *Syncer) Reload(ctx context.Context) error {
	if !s.cfg.Home.HoldsRules() {
		return fmt.Errorf("%s: %w; to change them here, run effectd policy fetch", s.cfg.Home.Dir(), home.ErrNotFetched)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = changes{}
	err := s.checkWritable()
	if err == nil {
		err = errors.Join(s.revokeTokens(ctx), s.removeLostPasskeys(ctx), s.loadAll(ctx, false), s.addTokens(ctx))
	}
	s.result.Loaded, s.result.AlsoChanged, s.result.Warnings = s.changes.loaded, s.changes.kinds, s.changes.warnings(s.cfg.Ledger.State())
	if s.changes.collection != "" {
		s.result.Warnings = append(s.result.Warnings, s.changes.collection)
	}
	if s.changes.hasPolicy && s.cfg.Ledger.State().EvictedBacklog() > 0 {
		s.result.Warnings = append(s.result.Warnings, "the waiting effects that the policy does not allow are not sent, but they "+
			"have all ended only when effectd ledger status no longer warns that they are being checked")
	}
	s.logVersionWarnings()
	s.result.Unapplied = s.listUnapplied()
	s.result.Reloads++
	s.result.Refused = ""
	if err != nil {
		s.refusal, s.result.Refused = err, err.Error()
	}
	s.reportProblems()
	return errors.Join(err, s.cfg.Announce(s.result))
}

// loadAll loads every configuration file that this node has. The caller must hold s.mu.
func (s *Syncer) loadAll(ctx context.Context, atStart bool) error {
	h := s.cfg.Home
	if atStart && s.cfg.KeepRules {
		return s.authorize(ctx)
	}
	byRevision, err := s.loadsByRevision(ctx)
	if err != nil {
		return err
	}
	if !byRevision {
		return s.load(ctx, selection{withUsers: h.HoldsFiles(), withPolicy: true, withLimits: true, withOperations: true, atStart: atStart})
	}
	err = s.loadRevision(ctx)
	// A user list in the data directory is not part of the revision.
	if h.HoldsFiles() && !h.HasUsersInConfig() && s.hasPolicy() {
		err = errors.Join(err, s.load(ctx, selection{withUsers: true}))
	}
	return err
}

// checkWritable returns an error if the ledger cannot accept any changes at the moment, no matter
// what the files contain.
func (s *Syncer) checkWritable() error {
	if reason := s.cfg.Ledger.Distrusted(); reason != "" {
		return wire.NewError(wire.LedgerUntrusted, reason)
	}
	if _, trusted := s.cfg.Ledger.Now(); !trusted && s.cfg.Ledger.HasWriter() {
		return wire.NewError(wire.ClockUntrusted, "the clock is not trusted; wait for it to be corrected, or ask an operator "+
			"to confirm the clock")
	}
	return nil
}

// LoadAtStart loads the configuration files at startup, if this node has any. It does not return an
// error if the files are outdated, use a newer format or list too many users. In those cases, the
// node runs with the rules that are already in the log. So does a node that watches invalid files,
// or that has a refused operation file, unless its ledger is new.
func (s *Syncer) LoadAtStart(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.reportProblems()
	if err := s.retireWrapped(ctx); err != nil || !s.cfg.Home.HoldsRules() {
		return err
	}
	if err := errors.Join(s.revokeTokens(ctx), s.removeLostPasskeys(ctx), s.liftPermitTTL(ctx)); err != nil {
		return err
	}
	s.changes = changes{}
	s.isStarting = true
	err := s.loadAll(ctx, true)
	s.isStarting = false
	s.logVersionWarnings()
	unloadable := errors.Is(err, home.ErrTableTooLong) || errors.Is(err, events.ErrNewer)
	isWatched := s.cfg.Watch && err != nil && s.hasPolicy() && !isUndecided(err) && !errors.Is(err, errNoConsumers)
	keepsRules := errors.Is(err, ErrOutdated) || isRefusedFile(err) && !isNewLedger(s.cfg.Ledger.State())
	if keepsRules || (unloadable || isWatched) && s.cfg.Ledger.State().AccessRevision() > 0 {
		s.recordRefusal(err)
		err = s.authorize(ctx)
	}
	if errors.Is(err, errNoConsumers) { // for example, while the NATS servers elect a leader
		s.cfg.Logger.Warn("users cannot read the streams yet; retrying", "error", err)
		err = nil
	}
	if err != nil {
		return err
	}
	return errors.Join(s.cfg.Home.DiscardDeferredStatements(), s.addTokens(ctx))
}

// LoadLate is like [Syncer.LoadAtStart], but for a leader that is already serving requests. If the
// files cannot be loaded, it announces the error and authorizes the users that are already in the
// log.
func (s *Syncer) LoadLate(ctx context.Context) {
	err := s.LoadAtStart(ctx)
	if err == nil {
		return
	}
	s.announceInitialLoad(err)
	if err := s.authorizeUsersInLog(ctx); err != nil {
		s.cfg.Logger.Error("cannot load the log's user list into the NATS server", "error", err)
	}
}

// LoadOnStandby is like [Syncer.LoadAtStart], for a standby. It retries until a leader has accepted
// or refused the changes, and then announces the result.
func (s *Syncer) LoadOnStandby(ctx context.Context) {
	s.mu.Lock()
	s.wasStandby = true
	s.mu.Unlock()
	for first := true; ctx.Err() == nil && s.cfg.Ledger.Distrusted() == ""; first = false {
		err := s.LoadAtStart(ctx)
		if !isUndecided(err) && !isCheckingPolicy(err) {
			s.announceInitialLoad(err)
			return
		}
		if first {
			s.cfg.Logger.Warn("cannot load the configuration files yet; retrying", "error", err)
		}
		wait.For(ctx, time.Second)
	}
}

// Announce publishes the result of the last load again.
func (s *Syncer) Announce() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isAnnounced = true
	return s.cfg.Announce(s.result)
}

// announceInitialLoad publishes the result of the initial load. The `err` argument is the error
// from that load, or nil if it succeeded.
func (s *Syncer) announceInitialLoad(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.recordRefusal(errors.Join(err, s.cfg.Home.DiscardDeferredStatements()))
	}
	s.reportProblems()
	if err := s.cfg.Announce(s.result); err != nil {
		s.cfg.Logger.Warn("cannot write the configuration load status to node.json", "error", err)
	}
}

// recordRefusal records why the files were not loaded. The caller must hold s.mu.
func (s *Syncer) recordRefusal(err error) {
	s.cfg.Logger.Error("the configuration files were not loaded; the existing rules in the log remain in effect", "error", err)
	s.refusal, s.result.Refused = err, err.Error()
}

// submitTimeout is how long to keep retrying a command. It allows enough time for another node to
// take over as the leader.
const submitTimeout = 10 * time.Second

// submit sends a command to the leader, and retries for up to submitTimeout while the outcome is
// unknown. Retrying is safe because the commands are idempotent (invariant S4).
func (s *Syncer) submit(ctx context.Context, c aggregate.Command) error {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	for {
		err := s.cfg.Ledger.DoSystem(ctx, c)
		if !s.isLogShared() || !isUndecided(err) || !wait.For(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

// isUndecided reports whether err means that no leader was available or that the command's outcome
// is unknown.
func isUndecided(err error) bool {
	var e *wire.Error
	return errors.As(err, &e) && (e.Code == wire.LedgerUnavailable || e.Code == wire.CommitUnknown)
}

// isCheckingPolicy reports whether the leader has refused a policy only until it has checked the waiting
// effects against the current one. That refusal has no code of its own.
func isCheckingPolicy(err error) bool {
	e, isRefusal := errors.AsType[*wire.Error](err)
	return isRefusal && e.Code == wire.IllegalTransition && e.RetryAfterMS > 0
}
