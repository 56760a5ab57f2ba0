package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// Config configures a [Remote]. Zero values select the defaults.
type Config struct {
	// Timeout limits how long a request waits for its decision to appear in the local state. The
	// default of 15 seconds is longer than the leader's write timeout, so that the leader's reply
	// arrives before the request times out.
	Timeout time.Duration
	// Snapshot has the same meaning as in [ledger.Config].
	Snapshot func() aggregate.Snapshot
	Logger   *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Timeout = cmp.Or(c.Timeout, 15*time.Second)
	if c.Snapshot == nil {
		c.Snapshot = func() aggregate.Snapshot { return nil }
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// A requester sends NATS requests. The connection must not buffer requests while it is
// disconnected, so it must be opened with `nats.ReconnectBufSize(-1)`.
type requester interface {
	RequestWithContext(ctx context.Context, subject string, body []byte) (*nats.Msg, error)
}

// tailer is the subset of the log's methods that a [Remote] needs in order to follow the log.
type tailer interface {
	Last(ctx context.Context) (uint64, error)
	Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error
}

// Remote is the client through which a dispatcher in another process sends commands to the leader.
// It is safe for concurrent use, but Run must be called only once.
type Remote struct {
	cfg      Config
	conn     requester
	log      tailer
	fold     *fold
	fatalErr atomic.Pointer[wire.Error] // if non-nil, all further requests fail with this error
	won      wonClaims
}

// NewRemote returns a Remote with the given initial state, which must have been computed from the
// log's entries.
func NewRemote(cfg Config, conn requester, log tailer, state *aggregate.State) *Remote {
	cfg = cfg.withDefaults()
	return &Remote{cfg: cfg, conn: conn, log: log, fold: newFold(state, cfg.Snapshot)}
}

// Run follows the log and applies each new entry to the local state. It returns nil when ctx is
// canceled.
func (r *Remote) Run(ctx context.Context) error {
	defer close(r.fold.stopped)
	head := r.State().Head()
	err := r.log.Tail(ctx, head.Seq+1, head.SHA256, func(e events.Stored) error { return r.fold.apply(ctx, e) })
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	if errors.Is(err, eventlog.ErrUntrusted) {
		r.Distrust(err.Error())
	}
	return fmt.Errorf("peer: %w", err)
}

// State returns the local copy of the ledger state. The result must not be modified.
func (r *Remote) State() *aggregate.State { return r.fold.current() }

// Advanced returns a channel that is closed when [Remote.State] next changes.
func (r *Remote) Advanced() <-chan struct{} {
	r.fold.mu.Lock()
	defer r.fold.mu.Unlock()
	return r.fold.advanced
}

// Distrust marks the ledger as untrusted, which causes all further requests to fail. If it is
// called more than once, only the first reason is recorded.
func (r *Remote) Distrust(reason string) {
	refusal := eventlog.Refusal(reason)
	if !r.fatalErr.CompareAndSwap(nil, refusal) {
		return
	}
	if refusal.DueTo == wire.CauseNewer {
		r.cfg.Logger.Error("this version of effectd is too old for the ledger, so this node has stopped claiming effects; "+
			"start the newer version", "reason", reason)
		return
	}
	r.cfg.Logger.Error("the ledger is untrusted, so this node has stopped claiming effects", "reason", reason)
}

// Distrusted returns the reason why the ledger was marked as untrusted, or "" if it is still
// trusted.
func (r *Remote) Distrusted() string {
	if f := r.fatalErr.Load(); f != nil {
		return f.Message
	}
	return ""
}

// Do is the remote equivalent of [ledger.Ledger.Do]. It forwards a dispatcher's command or a rule
// change to the leader. If Do returns an error, the command's outcome may be unknown.
//
// A ReadBarrier command is not forwarded. Instead, Do waits until the local state has caught up
// with the log.
func (r *Remote) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if f := r.fatalErr.Load(); f != nil {
		return ledger.Outcome{}, f
	}
	if who != events.SystemActor {
		return ledger.Outcome{}, wire.NewError(wire.Forbidden, "a peer node can forward only the ledger's internal commands, "+
			"not commands from users")
	}
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Timeout)
	defer cancel()
	id := r.State().Head().LedgerID
	switch c := c.(type) {
	case aggregate.ClaimEffect:
		if c.AfterResultOf != "" { // the request cannot carry that condition
			return ledger.Outcome{}, wire.NewError(wire.LedgerUnavailable, "this node is no longer the leader; nothing was written")
		}
		return r.claim(ctx, id, c)
	case aggregate.Report:
		return r.request(ctx, wire.NodeSubject(id, wire.NodeResult), events.CanonicalOf(newResultRequest(id, c)))
	case aggregate.Abandon:
		return r.request(ctx, wire.NodeSubject(id, wire.NodeAbandon), events.CanonicalOf(newAbandonRequest(id, c)))
	case aggregate.ReportWebhook:
		return r.request(ctx, wire.NodeSubject(id, wire.NodeWebhook), events.CanonicalOf(wire.WebhookRequest{V: events.Format, LedgerID: id,
			EffectID: c.EffectID, Result: wire.SendResult(c.Result)}))
	case aggregate.ReportUnapplied:
		return r.request(ctx, wire.NodeSubject(id, wire.NodeUnapplied), events.CanonicalOf(wire.UnappliedRequest{V: events.Format, LedgerID: id,
			Tenant: c.Tenant, RunID: c.RunID, CausalID: c.CausalID, Operation: c.Operation, Fingerprint: c.Fingerprint, IsReturn: c.IsReturn}))
	case aggregate.ReportKey:
		return r.request(ctx, wire.NodeSubject(id, wire.NodeUnapplied), events.CanonicalOf(wire.UnappliedRequest{V: events.Format, LedgerID: id,
			Operation: c.Operation, Fingerprint: c.Fingerprint, IdempotencyKey: c.IdempotencyKey, Outcome: c.Outcome}))
	case aggregate.EnterStandby:
		return r.request(ctx, wire.NodeSubject(id, wire.NodeEnter), events.CanonicalOf(wire.EnterRequest{V: events.Format, LedgerID: id,
			Dispatcher: events.Dispatcher{Node: c.Node, Incarnation: c.Incarnation}, Program: c.Program}))
	case aggregate.ReadBarrier:
		return r.catchUp(ctx)
	default:
		if p, known := encodeProposal(id, c); known {
			return r.request(ctx, wire.NodeSubject(id, wire.NodePropose), events.CanonicalOf(p))
		}
	}
	return ledger.Outcome{}, wire.NewError(wire.Unsupported, "this command cannot be forwarded to the leader")
}

// claim asks the leader to claim an effect. It reports the claim as won only if the local state
// contains the claim with this request's nonce (invariant R3).
//
// Because the local state is sufficient proof, a claim that reached the log succeeds even if the
// leader exits before replying. Once a new leader has opened the ledger, the old leader can no
// longer grant the claim.
func (r *Remote) claim(ctx context.Context, id events.LedgerID, c aggregate.ClaimEffect) (ledger.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(c.DeadlineMS)*time.Millisecond)
	defer cancel()
	type answer struct {
		ledger.Outcome
		err error
	}
	replies, leader := make(chan answer, 1), r.State().Head().Writer().Incarnation
	go func() {
		o, err := r.request(ctx, wire.NodeSubject(id, wire.NodeClaim), events.CanonicalOf(newClaimRequest(id, c)))
		replies <- answer{o, err}
	}()
	seen := make(chan *aggregate.State, 1)
	go func() {
		state, err := r.fold.waitUntil(ctx, func(s *aggregate.State) bool { return isClaimActive(s, c) || s.Head().Writer().Incarnation != leader })
		if err == nil {
			seen <- state
		}
		if errors.Is(err, errStopped) {
			// The local state can no longer prove the claim, as after this node's own takeover.
			cancel()
		}
	}()
	var lost error
	for {
		select {
		case a := <-replies:
			if a.err == nil && a.Claimed && !isClaimLogged(a.State, c) {
				return ledger.Outcome{}, r.failAsUntrusted("the leader reported a successful claim, but the claim is not in the log")
			}
			lost = a.err
			if !isCommitUnknown(lost) {
				if a.Claimed && !(isClaimActive(a.State, c) && r.won.addIfNew(c.NonceSHA256)) {
					a.Claimed, a.Repeat = false, true
				}
				return a.Outcome, a.err
			}
		case state := <-seen:
			if !isClaimActive(state, c) {
				return ledger.Outcome{}, wire.NewError(wire.LedgerUnavailable, "another node is now the leader; nothing was claimed")
			}
			first := r.won.addIfNew(c.NonceSHA256)
			return ledger.Outcome{State: state, At: state.Head().Time, Decision: aggregate.Decision{EffectID: c.EffectID, Claimed: first, Repeat: !first}}, nil
		case <-ctx.Done():
			if lost == nil {
				lost = newCommitUnknownError("the leader did not reply")
			}
			return ledger.Outcome{}, lost
		}
	}
}

// isCommitUnknown reports whether an error leaves a command's outcome unknown.
func isCommitUnknown(err error) bool {
	var e *wire.Error
	return errors.As(err, &e) && e.Code == wire.CommitUnknown
}

// isClaimLogged reports whether s contains the claim c, that is, a claim on the same effect with
// the same nonce.
func isClaimLogged(s *aggregate.State, c aggregate.ClaimEffect) bool {
	e := s.Effect(c.EffectID)
	return e != nil && e.Claim != nil && e.Claim.NonceSHA256 == c.NonceSHA256
}

// isClaimActive reports whether the claim is logged and the ledger is still waiting for its result.
func isClaimActive(s *aggregate.State, c aggregate.ClaimEffect) bool {
	return isClaimLogged(s, c) && s.Effect(c.EffectID).State == wire.StateDispatched
}

// request sends a command to the leader, and waits until the leader's decision has been applied to
// the local state.
func (r *Remote) request(ctx context.Context, subject string, body []byte) (ledger.Outcome, error) {
	m, err := r.conn.RequestWithContext(ctx, subject, body)
	if errors.Is(err, nats.ErrNoResponders) {
		return ledger.Outcome{}, wire.NewError(wire.LedgerUnavailable, "the ledger has no leader right now; nothing was written")
	}
	if err != nil {
		return ledger.Outcome{}, newCommitUnknownError("the leader did not reply")
	}
	reply, err := parseReply(m)
	if err != nil {
		return ledger.Outcome{}, err
	}
	state, sha, err := r.fold.waitForSeq(ctx, reply.Seq)
	switch {
	case err != nil:
		return ledger.Outcome{}, newCommitUnknownError("timed out waiting for the decision to appear in the log")
	case sha == "":
		return ledger.Outcome{}, newCommitUnknownError("the leader's decision is too old to be verified against the log")
	case sha != reply.SHA256:
		return ledger.Outcome{}, r.failAsUntrusted(fmt.Sprintf("the leader's digest of entry %d does not match the log", reply.Seq))
	}
	return ledger.Outcome{State: state, At: reply.At, Decision: aggregate.Decision{Refusal: reply.Refusal, EffectID: reply.EffectID,
		Repeat: reply.Repeat, Claimed: reply.Claimed}}, nil
}

// parseReply decodes the leader's reply. It returns the leader's error if there is one, or
// commit_unknown if the reply does not prove that a decision was made (invariant R4).
func parseReply(m *nats.Msg) (wire.DecisionReply, error) {
	if m.Header.Get(wire.HeaderError) == "" {
		reply, fault := wire.Decode[wire.DecisionReply](m.Data)
		if fault != nil {
			return reply, newCommitUnknownError("cannot parse the leader's reply")
		}
		return reply, nil
	}
	refused, fault := wire.Decode[wire.ErrorReply](m.Data)
	if fault != nil || refused.Error == nil {
		return wire.DecisionReply{}, newCommitUnknownError("cannot parse the leader's reply")
	}
	return wire.DecisionReply{}, refused.Error
}

// catchUp waits until the local state has reached the end of the log.
func (r *Remote) catchUp(ctx context.Context) (ledger.Outcome, error) {
	last, err := r.log.Last(ctx)
	if err != nil {
		return ledger.Outcome{}, fmt.Errorf("peer: %w", err)
	}
	state, _, err := r.fold.waitForSeq(ctx, last)
	if err != nil {
		return ledger.Outcome{}, newCommitUnknownError("timed out catching up with the log")
	}
	return ledger.Outcome{State: state, At: state.Head().Time, Decision: aggregate.Decision{Repeat: true}}, nil
}

func (r *Remote) failAsUntrusted(reason string) error {
	r.Distrust(reason)
	return r.fatalErr.Load()
}

func newCommitUnknownError(why string) *wire.Error { return wire.NewError(wire.CommitUnknown, why) }
