package ledger

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/workers"
)

// Run decides and appends until ctx ends; then it answers what waits and returns
// nil.
func (l *Ledger) Run(ctx context.Context) error {
	w := writing{Ledger: l}
	for w.step(ctx) {
	}
	w.stop()
	w.appending.Close()
	return nil
}

// writing is the writer at work. While an entry is in flight the next one is
// decided on what it leaves, and is ready to go when it lands.
type writing struct {
	*Ledger
	flying *batch     // offered to the log; nil: none
	open   *batch     // decided on what flying leaves; nil: nothing yet
	again  []*pending // to be decided before what waits in the queue
	buffer []byte     // holds the encoded events of open; sealing copies them

	// usual is the size of the batch offered last: the next one will be much like it.
	usual struct{ commands, events int }

	appending workers.Workers
}

// step goes on to the next thing that happens; false when ctx has ended.
func (w *writing) step(ctx context.Context) bool {
	if w.flying != nil {
		w.fill(w.cfg.MaxEvents / 2) // the rest when it lands: who comes late has his turn too
		select {
		case <-w.queue.ready:
		case err := <-w.flying.landed:
			w.land(ctx, err)
		}
		return true
	}
	if ctx.Err() != nil {
		return false
	}
	w.fill(w.cfg.MaxEvents)
	if w.open == nil {
		return w.queue.wait(ctx) == nil
	}
	w.launch(ctx)
	return true
}

// fill decides what waits, until the open batch has most events or commands, or has taken
// maxDeciding.
func (w *writing) fill(most int) {
	for w.open == nil || max(len(w.open.events), len(w.open.batch)) < most && w.open.deciding <= maxDeciding {
		p := w.next()
		if p == nil {
			return
		}
		refusal := w.halted()
		if refusal == nil {
			refusal = w.succeeded(p.command)
		}
		if refusal != nil {
			answer([]*pending{p}, refusal)
			continue
		}
		if w.open == nil {
			w.open = w.begin()
		}
		if !w.decide(w.open, p) {
			w.again = slices.Insert(w.again, 0, p)
			return
		}
		if err := w.open.branch.Unread(); err != nil {
			w.unread(p, err)
		}
	}
}

// unread refuses a command for which a stored record could not be read. What else was decided
// in its batch is decided again, without what it left.
func (w *writing) unread(p *pending, err error) {
	w.cfg.Logger.Warn("a command is refused because a stored record cannot be read", "error", err)
	answer([]*pending{p}, unread())
	w.again = slices.Concat(w.open.batch[:len(w.open.batch)-1], w.again)
	w.open = nil
}

// next takes the command whose turn it is; nil if none waits.
func (w *writing) next() *pending {
	for len(w.again) > 0 {
		p := w.again[0]
		w.again = w.again[1:]
		if !w.queue.left(p) {
			return p
		}
	}
	return w.queue.next()
}

// halted says why nothing is written now; nil if it is.
func (l *Ledger) halted() *wire.Error {
	if f := l.fault.Load(); f != nil {
		return f
	}
	if _, trusted := l.clock.now(); !trusted {
		return wire.NewError(wire.ClockUntrusted, "the wall clock stepped against the monotonic clock; wait or confirm it")
	}
	return nil
}

// succeeded refuses what is asked of a writer after which another life has opened the
// ledger (W9). To open it again is what makes it the writer again.
func (l *Ledger) succeeded(c aggregate.Command) *wire.Error {
	if _, opens := c.(aggregate.OpenLedger); opens || !l.state.Load().Head().Succeeded(l.cfg.Writer) {
		return nil
	}
	return unavailable("another node leads the ledger now; nothing was written")
}

func refused(e *wire.Error) Outcome { return Outcome{Decision: aggregate.Decision{Refusal: e}} }

// begin opens a batch on what the entry in flight leaves, or on the adopted state.
func (w *writing) begin() *batch {
	base := w.state.Load()
	if w.flying != nil {
		base = w.flying.branch
	}
	at, _ := w.clock.now()
	w.buffer = w.buffer[:0]
	t := &batch{base: base, branch: base.Branch(), at: at, buffer: &w.buffer,
		events: make([]events.Event, 0, w.usual.events), encoded: make([][]byte, 0, w.usual.events),
		batch: make([]*pending, 0, w.usual.commands), outcomes: make([]Outcome, 0, w.usual.commands)}
	if stored := w.cfg.Snapshot(); stored != nil {
		t.branch.Evict(stored, aggregate.Resident)
	}
	return t
}

// launch offers the open batch to the log. If a caller has left, or time has passed
// over it or is not trusted any more, it is decided again instead.
func (w *writing) launch(ctx context.Context) {
	t := w.open
	w.open = nil
	if f := w.fault.Load(); f != nil {
		answer(t.batch, f)
		return
	}
	if now, trusted := w.clock.now(); !trusted || now.Sub(t.at)-t.excused > maxAge || !w.queue.take(t.batch) {
		w.again = slices.Concat(t.batch, w.again)
		return
	}
	w.flying, w.usual.commands, w.usual.events = t, len(t.batch), len(t.events)
	t.landed = make(chan error, 1)
	offered := w.cfg.Read()
	w.launched.Store(&offered)
	if len(t.events) == 0 {
		t.landed <- w.confirmEnd(ctx, t.base)
		return
	}
	entry := t.seal(w.cfg.Writer)
	w.folded.keep(entry.SHA256, t.branch.BranchTouched())
	w.clock.wrote(t.at)
	w.appended.Add(t.size)
	w.appending.Go(func() { t.landed <- w.log.Append(ctx, entry) })
}

// land ends the flight: the branch is adopted and every caller answered (W1, W3),
// or what was decided is decided again, or was in vain.
func (w *writing) land(ctx context.Context, err error) {
	t := w.flying
	w.flying = nil
	w.launched.Store(nil)
	if err == nil {
		w.adopt(t.branch)
		t.answer()
		return
	}
	w.appended.Add(-t.size)
	if w.open != nil { // it was decided on a state that the log does not have
		w.again = slices.Concat(w.open.batch, w.again)
		w.open = nil
	}
	if errors.Is(err, eventlog.ErrConflict) {
		if err = w.CatchUp(ctx); err == nil {
			w.again = slices.Concat(t.batch, w.again)
			return
		}
	}
	w.fail(t.batch, err)
}

// stop answers every command that was never offered to the log.
func (w *writing) stop() {
	left := w.again
	if w.open != nil {
		left = slices.Concat(w.open.batch, left)
	}
	answer(slices.Concat(left, w.queue.close()), unavailable("the node is stopping"))
}

// confirmEnd makes sure that answers which write nothing were decided on the end
// of the log.
func (l *Ledger) confirmEnd(ctx context.Context, base *aggregate.State) error {
	if !l.cfg.Shared {
		return nil
	}
	last, err := l.log.Last(ctx)
	if err == nil && last > base.Seq() {
		err = eventlog.ErrConflict
	}
	return err
}

// fail answers a batch whose entry was not acknowledged.
func (l *Ledger) fail(batch []*pending, err error) {
	var refusal *wire.Error
	switch {
	case errors.Is(err, eventlog.ErrUntrusted):
		l.Distrust(err.Error())
		refusal = l.fault.Load()
	case errors.Is(err, eventlog.ErrFull):
		refusal = wire.NewError(wire.CapacityExhausted, "the log is full; nothing was written")
	case errors.Is(err, eventlog.ErrTooLarge) && len(batch) == 1: // it would never fit
		refusal = wire.NewError(wire.RecordTooLarge, "the NATS server takes no message as long as this entry: raise its max_payload; nothing was written")
	case errors.Is(err, eventlog.ErrUnavailable), errors.Is(err, eventlog.ErrClosed):
		refusal = unavailable("the log does not take entries; nothing was written")
	default:
		refusal = wire.NewError(wire.CommitUnknown, "the log has not answered; ask again with the same request")
	}
	l.cfg.Logger.Warn("entry not acknowledged", "error", err, "code", refusal.Code)
	answer(batch, refusal)
}

func answer(batch []*pending, e *wire.Error) {
	for _, p := range batch {
		p.reply <- refused(e)
	}
}

// CatchUp folds what others appended. It may be called while the writer runs.
func (l *Ledger) CatchUp(ctx context.Context) error {
	state := l.state.Load().Branch()
	if stored := l.cfg.Snapshot(); stored != nil { // the one before may have ended
		state.Evict(stored, aggregate.Resident)
	}
	for {
		entries, err := l.log.Read(ctx, state.Seq()+1, 256)
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			break
		}
		for i := range entries {
			if fault := aggregate.Follows(state, &entries[i]); fault != nil {
				return &eventlog.Distrust{Reason: fault.Error(), Seq: entries[i].Seq}
			}
			state.Apply(&entries[i])
		}
		if err := state.Unread(); err != nil {
			return fmt.Errorf("%w: %w", eventlog.ErrUnavailable, err)
		}
	}
	state.ClearTouched()
	l.clock.wrote(state.Head().Time)
	l.adopt(state)
	return nil
}

// newID draws where the fresh ids of one decision start.
func (l *Ledger) newID(at events.Instant) ulid.ULID {
	return ulid.MustNew(ulid.Timestamp(at.Time()), l.cfg.Entropy)
}
