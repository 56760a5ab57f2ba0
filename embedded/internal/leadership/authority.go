package leadership

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// An Authority routes a node's commands to the ledger. Commands go to the local writer while this
// node is the leader, and are forwarded to the leader otherwise. An Authority is safe for
// concurrent use.
//
// Until the Authority has been passed to [New], only `Now`, `Instant`, `Folded` and the `Is` and
// `Has` methods may be called.
type Authority struct {
	clock     *clockWatch
	onDecided Observer

	writer    atomic.Pointer[ledger.Ledger] // nil on a standby
	remote    atomic.Pointer[peer.Remote]
	takenOver atomic.Bool
	distrust  atomic.Pointer[error]
	// roleChanged is replaced and then closed after each change of role.
	roleChanged atomic.Pointer[chan struct{}]
}

// An Observer is called for each command that the local writer has decided, with the time at which
// the command was submitted.
type Observer func(ctx context.Context, began time.Time, c aggregate.Command, o ledger.Outcome)

// NewAuthority returns an authority that samples the machine's clocks with the given function. The
// observer may be nil.
func NewAuthority(read func() ledger.Reading, onDecided Observer) *Authority {
	a := &Authority{clock: newClockWatch(read), onDecided: onDecided}
	a.roleChanged.Store(new(make(chan struct{})))
	return a
}

// useRemote forwards all subsequent commands to the leader through the given remote.
func (a *Authority) useRemote(remote *peer.Remote) {
	before := a.writer.Load()
	a.remote.Store(remote)
	a.writer.Store(nil)
	a.propagateDistrust(before.Distrusted())
	a.announceRole()
}

// useWriter routes all further commands to the local writer.
func (a *Authority) useWriter(writer *ledger.Ledger) {
	a.writer.Store(writer)
	a.propagateDistrust(a.remote.Load().Distrusted())
	a.announceRole()
}

func (a *Authority) announceRole() { close(*a.roleChanged.Swap(new(make(chan struct{})))) }

// RoleChanged returns a channel that is closed when this node next becomes the leader or a standby.
func (a *Authority) RoleChanged() <-chan struct{} { return *a.roleChanged.Load() }

// propagateDistrust marks the new writer or remote as untrusted if the node already distrusted the
// log before its role changed (invariant L6). Call it after the new writer or remote has been
// installed. That way, a concurrent call to [Authority.Distrust] is never lost, because it either
// reaches the new target directly or is observed here.
func (a *Authority) propagateDistrust(reason string) {
	if first := a.distrust.Load(); first != nil {
		reason = (*first).Error()
	}
	if reason != "" {
		a.Distrust(reason)
	}
}

// Writer returns the local writer, or nil on a standby.
func (a *Authority) Writer() *ledger.Ledger { return a.writer.Load() }

// HasWriter reports whether this node is the leader, or is starting as the leader.
func (a *Authority) HasWriter() bool { return a.Writer() != nil }

// HasTakenOver reports whether this node has finished taking over as the leader, which means that
// it has opened the ledger and is allowed to process user commands.
func (a *Authority) HasTakenOver() bool { return a.takenOver.Load() }

// IsLeader reports whether this node believes that it is the leader. Another node may already have
// taken over.
func (a *Authority) IsLeader() bool { return a.HasWriter() && a.HasTakenOver() }

// Do submits a command to the leader. A standby forwards only commands issued by
// [events.SystemActor].
func (a *Authority) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if w := a.Writer(); w != nil {
		began := time.Now()
		o, err := w.Do(ctx, who, c)
		if err == nil && a.onDecided != nil {
			a.onDecided(ctx, began, c, o)
		}
		return o, err
	}
	if who != events.SystemActor {
		return ledger.Outcome{}, StandbyError()
	}
	remote := a.remote.Load()
	if remote.Distrusted() == "" && !remote.State().IsWritable() { // the leader may be older (invariant L12)
		return ledger.Outcome{}, wire.NewError(wire.LedgerUnavailable, "the log has not switched to a format that this version writes; retry the same request")
	}
	return remote.Do(ctx, who, c)
}

// DoSystem submits a command as [events.SystemActor], and returns any refusal as an error.
func (a *Authority) DoSystem(ctx context.Context, c aggregate.Command) error {
	return AsError(a.Do(ctx, events.SystemActor, c))
}

// AsError returns err if it is not nil, and otherwise the refusal in o, if any.
func AsError(o ledger.Outcome, err error) error {
	if err == nil && o.Refusal != nil {
		return o.Refusal
	}
	return err
}

// State returns the latest state known to this node. The caller must not modify the result.
func (a *Authority) State() *aggregate.State {
	if w := a.Writer(); w != nil {
		return w.State()
	}
	return a.remote.Load().State()
}

// Adopted returns a channel that is closed when the writer's state changes, or nil on a standby.
func (a *Authority) Adopted() <-chan struct{} {
	if w := a.Writer(); w != nil {
		return w.Adopted()
	}
	return nil
}

// The reconciler finds LateReportTime by a type assertion, which would fail silently.
var _ interface {
	LateReportTime(events.EffectID) events.Instant
} = (*Authority)(nil)

// LateReportTime is like [ledger.Ledger.LateReportTime], but returns zero on a standby.
func (a *Authority) LateReportTime(id events.EffectID) events.Instant {
	if w := a.Writer(); w != nil {
		return w.LateReportTime(id)
	}
	return 0
}

// Folded returns the state that resulted from applying the entry with the given digest. It returns
// nil if that state is not available from the local writer.
func (a *Authority) Folded(entry events.Digest) *aggregate.State {
	if w := a.Writer(); w != nil {
		return w.Folded(entry)
	}
	return nil
}

// Now returns the ledger time and reports whether this node's clock is trusted.
func (a *Authority) Now() (at events.Instant, trusted bool) {
	if w := a.Writer(); w != nil {
		return w.Now()
	}
	clock := a.clock.check()
	if a.remote.Load() == nil { // the node has no role yet
		return clock.now.Wall, clock.isTrusted()
	}
	head := a.State().Head()
	offset := head.Clock.Offset()
	return standbyTime(clock.origin, clock.now, head.Time.Add(-offset)).Add(offset), clock.isTrusted()
}

// standbyTime returns the ledger time on a standby, which is never earlier than the last entry's
// timestamp. It uses the earlier of the wall clock and the monotonic clock, so that a jump in the
// wall clock cannot make the standby report an expiry before the leader has recorded it.
func standbyTime(origin events.Instant, r ledger.Reading, last events.Instant) events.Instant {
	return max(min(r.Wall, origin.Add(r.Mono)), last)
}

// Instant returns the current ledger time, whether or not the clock is trusted.
func (a *Authority) Instant() events.Instant {
	at, _ := a.Now()
	return at
}

// ConfirmClock makes the local writer trust the wall clock. Later writers trust it only if this node is
// the leader, because the confirmation is not logged otherwise.
func (a *Authority) ConfirmClock() {
	if w := a.Writer(); w != nil {
		w.ConfirmClock()
	}
	if a.IsLeader() {
		a.clock.confirm()
	}
}

// Full returns the reason why the local writer is refusing new effects, or "" if it accepts them.
func (a *Authority) Full() string {
	if w := a.Writer(); w != nil {
		return w.Full()
	}
	return ""
}

// HasRoomForRetry is like [ledger.Ledger.HasRoomForRetry], but returns false on a standby.
func (a *Authority) HasRoomForRetry(id events.EffectID) bool {
	w := a.Writer()
	return w != nil && w.HasRoomForRetry(id)
}

// Appended returns the number of bytes that the local writer has appended.
func (a *Authority) Appended() int64 {
	if w := a.Writer(); w != nil {
		return w.Appended()
	}
	return 0
}

// Distrust marks the log as untrusted, which permanently stops this node from writing to the log
// and from submitting commands.
func (a *Authority) Distrust(reason string) { a.Fail(reportedFault(reason)) }

// Fail is like [Authority.Distrust], but keeps the error for [Authority.Fault].
func (a *Authority) Fail(err error) {
	reason := err.Error()
	a.distrust.CompareAndSwap(nil, &err)
	if w := a.Writer(); w != nil {
		w.Distrust(reason)
		return
	}
	a.remote.Load().Distrust(reason)
}

// Distrusted returns the reason why the log is not trusted, or "" if it is trusted.
func (a *Authority) Distrusted() string {
	if w := a.Writer(); w != nil {
		return w.Distrusted()
	}
	return a.remote.Load().Distrusted()
}

// Fault returns the first error that stopped this node from writing, or nil.
func (a *Authority) Fault() error {
	reason := a.Distrusted()
	if reason == "" {
		return nil
	}
	// The writer may have stopped by itself before Fail was called.
	if first := a.distrust.Load(); first != nil && (*first).Error() == reason {
		return *first
	}
	return reportedFault(reason)
}

// A reportedFault has arrived through one of the released interfaces that carry only text.
type reportedFault string

func (f reportedFault) Error() string { return string(f) }

func (f reportedFault) Is(target error) bool {
	return target == events.ErrNewer && eventlog.SaysNewer(string(f))
}

// StandbyError returns the refusal for a request that only the leader can serve.
func StandbyError() *wire.Error {
	return wire.NewError(wire.LedgerUnavailable, "this node is a standby, and only the leader can process this request; "+
		"retry the same request")
}
