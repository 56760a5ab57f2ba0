package ledger

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/base/workers"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// Run decides and appends commands until ctx is canceled. It then fails the queued commands and
// returns nil.
func (l *Ledger) Run(ctx context.Context) error {
	w := writeLoop{Ledger: l}
	for w.step(ctx) {
	}
	w.stop()
	w.appending.Close()
	return nil
}

// writeLoop contains the state of [Ledger.Run]. While one entry is in flight, the next batch is
// decided against the state that the entry will produce, so that the batch can be appended as soon
// as the entry is acknowledged.
type writeLoop struct {
	*Ledger
	inFlight *batch // the batch that is being appended, or nil
	// open is the batch that is being filled, or nil. It builds on the state that inFlight will
	// produce.
	open     *batch
	requeued []*pendingCommand // commands to decide again, ahead of the queued commands
	// isRepeat is set from the moment that a caller's timeout discards a batch until the next append.
	isRepeat bool
	// isDelayed is set from the moment that a batch is discarded, or an append fails or stalls, until an append
	// succeeds in time.
	isDelayed bool
	// buffer contains the encoded events of the open batch. They are copied out when the batch is
	// sealed.
	buffer []byte

	spares []*batch // empty batches, whose slices are reused

	appending workers.Workers
}

// step runs one iteration of the write loop. It returns false when ctx is canceled.
func (w *writeLoop) step(ctx context.Context) bool {
	if w.inFlight != nil {
		// While an append is in flight, fill the next batch only halfway. This leaves space for
		// callers that arrive before the append finishes.
		w.fill(w.cfg.MaxEvents / 2)
		select {
		case <-w.queue.ready:
		case err := <-w.inFlight.result:
			w.finishAppend(ctx, err)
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
	w.startAppend(ctx)
	return true
}

// fill decides queued commands until the open batch reaches the given number of events or commands,
// or until [Ledger.decideBudget] has elapsed.
func (w *writeLoop) fill(limit int) {
	for w.hasRoom(limit) {
		p := w.next()
		if p == nil {
			return
		}
		refusal := w.checkWritable()
		if refusal == nil {
			refusal = w.checkLeader(p.command)
		}
		if refusal != nil {
			failAll([]*pendingCommand{p}, refusal)
			continue
		}
		// After a stall, some caller can time out during every batch, so a repeated batch takes its
		// commands before it decides them (invariant W14). A claim keeps its timeout (invariant W8).
		if _, isClaim := p.command.(aggregate.ClaimEffect); w.isRepeat && !isClaim && !w.queue.markBatchTaken([]*pendingCommand{p}) {
			continue
		}
		if w.open == nil {
			w.open = w.beginBatch()
		}
		if !w.decide(w.open, p) {
			w.requeued = slices.Insert(w.requeued, 0, p)
			return
		}
		if err := w.open.branch.Unread(); err != nil {
			w.refuseUnreadable(p, err)
		}
	}
}

func (w *writeLoop) hasRoom(limit int) bool {
	if w.open == nil {
		return true
	}
	return max(len(w.open.events), len(w.open.commands)) < limit && w.open.deciding <= w.decideBudget()
}

// refuseUnreadable refuses a command because a stored record could not be read. It discards the
// open batch and requeues the batch's other commands.
func (w *writeLoop) refuseUnreadable(p *pendingCommand, err error) {
	w.cfg.Logger.Warn("refusing a command because a stored record cannot be read", "error", err)
	failAll([]*pendingCommand{p}, newUnreadableRecordError())
	w.requeue(w.open.commands[:len(w.open.commands)-1])
	w.open = nil
}

// requeue has the commands of a discarded batch decided again, ahead of all others.
func (w *writeLoop) requeue(commands []*pendingCommand) {
	w.requeued = slices.Concat(commands, w.requeued)
	w.isDelayed = true
}

// next returns the next command to decide, or nil if there is none.
func (w *writeLoop) next() *pendingCommand {
	for len(w.requeued) > 0 {
		p := w.requeued[0]
		w.requeued = w.requeued[1:]
		if !w.queue.isAbandoned(p) {
			return p
		}
	}
	return w.queue.next()
}

// checkWritable returns the reason why the ledger cannot write, or nil.
func (l *Ledger) checkWritable() *wire.Error {
	if f := l.fatalErr.Load(); f != nil {
		return f
	}
	if _, trusted := l.clock.now(); !trusted {
		return wire.NewError(wire.ClockUntrusted, "writes are paused because the wall clock jumped; wait until the clock is "+
			"corrected, or ask an operator to confirm the clock")
	}
	return nil
}

// checkLeader returns an error if another node, or a later run of this node, has taken over the
// ledger (invariant W9). The OpenLedger command is still allowed, because it makes this writer the
// leader again.
func (l *Ledger) checkLeader(c aggregate.Command) *wire.Error {
	if _, opens := c.(aggregate.OpenLedger); opens || !l.state.Load().Head().Succeeded(l.cfg.Writer) {
		return nil
	}
	return newUnavailableError("another node is now the leader; nothing was written")
}

func newRefusedOutcome(e *wire.Error) Outcome {
	return Outcome{Decision: aggregate.Decision{Refusal: e}}
}

// beginBatch opens a new batch. If an append is in flight, the batch builds on the state that the
// append will produce. Otherwise the batch builds on the published state.
func (w *writeLoop) beginBatch() *batch {
	base := w.state.Load()
	if w.inFlight != nil {
		base = w.inFlight.branch
	}
	w.buffer = w.buffer[:0]
	if len(w.spares) == 0 {
		w.spares = append(w.spares, new(batch))
	}
	b := w.spares[0]
	w.spares = slices.Delete(w.spares, 0, 1)
	b.base, b.branch, b.buffer = base, base.Branch(), &w.buffer
	b.isPrompt = w.inFlight == nil && !w.isDelayed
	w.evict(b.branch)
	b.at, _ = w.clock.now() // last, so that no preparation ages the batch (invariant W14)
	return b
}

// evict frees memory in the branch of a new batch. If that is slow, the result also replaces the
// state that batches build on, so that it survives if this batch is discarded (invariant W14).
func (w *writeLoop) evict(branch *aggregate.State) {
	stored := w.cfg.Snapshot()
	if stored == nil {
		return
	}
	began := w.cfg.Read().Mono
	branch.Evict(stored, aggregate.Resident)
	if w.cfg.Read().Mono-began <= maxDecideTime || branch.Unread() != nil {
		return
	}
	if w.inFlight != nil {
		w.inFlight.branch = branch.Branch()
	} else {
		w.publishState(branch.Branch())
	}
}

// startAppend sends the open batch to the log. It requeues the commands instead if a caller has
// stopped waiting, the batch is too old or the clock is untrusted.
func (w *writeLoop) startAppend(ctx context.Context) {
	b := w.open
	w.open = nil
	if f := w.fatalErr.Load(); f != nil {
		failAll(b.commands, f)
		return
	}
	if now, trusted := w.clock.now(); !trusted || now.Sub(b.at)-b.excused > maxBatchAge || b.isTooLateForClaims(now) {
		w.requeue(b.commands)
		return
	}
	w.isRepeat = !w.queue.markBatchTaken(b.commands)
	if w.isRepeat {
		w.requeue(b.commands)
		return
	}
	w.inFlight = b
	b.result = make(chan error, 1)
	offered := w.cfg.Read()
	w.appendStarted.Store(&offered)
	if len(b.events) == 0 {
		b.result <- w.confirmLatestState(ctx, b.base)
		return
	}
	entry := b.seal(w.cfg.Writer)
	w.folded.add(entry.SHA256, b.branch.BranchTouched())
	w.clock.recordWrite(b.at)
	w.appended.Add(b.size)
	w.appending.Go(func() { b.result <- w.log.Append(ctx, entry) })
}

// finishAppend handles the result of an append. If the append succeeded, it publishes the batch's
// state and replies to every caller (invariants W1 and W3). If the append conflicted with another
// writer's entry, it requeues the commands. After any other error, it fails the commands.
func (w *writeLoop) finishAppend(ctx context.Context, err error) {
	b := w.inFlight
	w.inFlight = nil
	started := w.appendStarted.Swap(nil)
	if err == nil {
		defer func() { w.spares = append(w.spares, b.recycle()) }()
		took := w.cfg.Read().Mono - started.Mono
		w.appendTook.Store(int64(took))
		if len(b.events) > 0 {
			w.isDelayed = took > maxBatchAge
		}
		w.publishState(b.branch)
		b.sendReplies()
		w.gather(ctx, b.countDecisions(), b.countHandovers(), took)
		return
	}
	w.appended.Add(-b.size)
	w.isDelayed = true
	// The open batch builds on the entry that just failed, so its commands must be decided again.
	if w.open != nil {
		w.requeue(w.open.commands)
		w.open = nil
	}
	if errors.Is(err, eventlog.ErrConflict) {
		err = w.CatchUp(ctx)
		if err == nil {
			w.requeue(b.commands)
			return
		}
	}
	w.failBatch(b.commands, err)
}

// stop fails every command that was never sent to the log.
func (w *writeLoop) stop() {
	left := w.requeued
	if w.open != nil {
		left = slices.Concat(w.open.commands, left)
	}
	failAll(slices.Concat(left, w.queue.close()), newUnavailableError("the node is stopping"))
}

// confirmLatestState checks that `base` is still the latest state, meaning that the log does not
// have any newer entries. It is used for a batch that did not produce any events, because such a
// batch has no append that could detect a conflict.
func (l *Ledger) confirmLatestState(ctx context.Context, base *aggregate.State) error {
	if !l.cfg.Shared {
		return nil
	}
	last, err := l.log.Last(ctx)
	if err == nil && last > base.Seq() {
		err = eventlog.ErrConflict
	}
	return err
}

// failBatch sends an error reply to every command in a batch whose entry was not acknowledged.
func (l *Ledger) failBatch(batch []*pendingCommand, err error) {
	var refusal *wire.Error
	switch {
	case errors.Is(err, eventlog.ErrUntrusted):
		l.Distrust(err.Error())
		refusal = l.fatalErr.Load()
	case errors.Is(err, eventlog.ErrFull):
		refusal = wire.NewError(wire.CapacityExhausted, "the log is full; nothing was written")
	case errors.Is(err, eventlog.ErrTooLarge) && len(batch) == 1:
		// The command is too large even in an entry by itself, so it can never be written.
		refusal = wire.NewError(wire.RecordTooLarge, "the entry exceeds the NATS server's maximum message size, so nothing "+
			"was written; raise the server's max_payload")
	case errors.Is(err, eventlog.ErrUnavailable), errors.Is(err, eventlog.ErrClosed):
		refusal = newUnavailableError("the log is not accepting entries; nothing was written")
	default:
		refusal = wire.NewError(wire.CommitUnknown, "the log has not acknowledged the write; retry the same request")
	}
	l.cfg.Logger.Warn("the log did not acknowledge an entry", "error", err, "code", refusal.Code)
	failAll(batch, refusal)
}

func failAll(batch []*pendingCommand, e *wire.Error) {
	for _, p := range batch {
		p.reply <- newRefusedOutcome(e)
	}
}

// CatchUp folds the entries that other writers have appended. It may be called while the writer is
// running.
func (l *Ledger) CatchUp(ctx context.Context) error {
	state := l.state.Load().Branch()
	// Switch to the current snapshot, because the previous one may have been closed.
	if stored := l.cfg.Snapshot(); stored != nil {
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
	l.clock.recordWrite(state.Head().Time)
	l.clock.adoptOffset(state.Head().Clock)
	l.publishState(state)
	return nil
}
