package eventlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/events"
)

// Append implements [Log].
func (s *Stream) Append(ctx context.Context, e events.Stored) error {
	if e.Seq == 0 || len(e.Events) == 0 || len(e.Body) == 0 {
		return fmt.Errorf("append: %w: the entry has not been sealed", ErrUnavailable)
	}
	if s.cfg.Copy != "" {
		return fmt.Errorf("append: %w: cannot write to stream %s because it is only a copy of the log", ErrUnavailable, s.cfg.Copy)
	}
	select {
	case s.appending <- struct{}{}:
		defer func() { <-s.appending }()
	case <-ctx.Done():
		return fmt.Errorf("append %d: %w: %w", e.Seq, ErrUnavailable, ctx.Err())
	}
	if s.tail.Seq != 0 && s.tail.Seq == e.Seq-1 && s.tail.SHA256 != e.Prev {
		return fmt.Errorf("append entry %d: %w: the entry does not contain the hash of the previous entry", e.Seq, ErrUnavailable)
	}
	a := appendOp{s: s, entry: e}
	if err := a.resolvePending(ctx); err != nil {
		return fmt.Errorf("append %d: %w", e.Seq, err)
	}
	s.opener.cache.put(e)
	if err := a.run(ctx); err != nil {
		return fmt.Errorf("append %d: %w", e.Seq, err)
	}
	s.acknowledged.Store(e.Seq)
	s.appended.notify(e)
	return nil
}

// An appendOp tracks a single append until its outcome is known or the append is abandoned.
type appendOp struct {
	s     *Stream
	entry events.Stored

	sent           bool  // whether an attempt has been sent whose outcome is still unknown
	cause          error // why the last attempt failed to determine the outcome
	contradictions int   // number of consecutive times that a read contradicted the server's reply
}

// maxContradictions returns how many times in a row a read of the log is allowed to contradict the
// server's reply to the append. With a single replica, a second contradiction proves that the log
// is damaged. In a cluster, the limit is higher, because reads and replies can disagree for several
// seconds during a leader election.
func (a *appendOp) maxContradictions() int {
	if a.s.initial.Replicas <= 1 {
		return 1
	}
	return 120 // each retry waits up to 250 ms
}

// resolvePending finishes an earlier append whose outcome is still unknown. If it returns an error,
// the caller must not publish the new entry (invariant L4).
func (a *appendOp) resolvePending(ctx context.Context) error {
	p := a.s.pending
	switch {
	case p == nil:
		return nil
	case p.Seq == a.entry.Seq && bytes.Equal(p.Body, a.entry.Body):
		a.sent = true
		return nil
	case p.Seq < a.entry.Seq:
		// It is safe to forget the pending append. The new entry has a higher sequence number, so
		// it can be stored only if an entry already exists at the pending append's sequence number.
		a.s.pending = nil
		return nil
	}
	// The pending entry's writer is gone, as after a failed takeover. If the entry was lost in transit,
	// nothing but sending it again can ever determine its outcome.
	earlier := appendOp{s: a.s, entry: *p, sent: true}
	if err := earlier.run(ctx); err != nil && !errors.Is(err, ErrConflict) {
		return fmt.Errorf("finish the earlier append of entry %d: %w", p.Seq, err)
	}
	return nil
}

func (a *appendOp) run(ctx context.Context) error {
	for n := 0; ; n++ {
		if n > 0 && !backoff(ctx, n) || ctx.Err() != nil {
			return a.giveUp(ctx.Err())
		}
		if a.s.nc.IsClosed() {
			return a.giveUp(ErrClosed)
		}
		resolved, err := a.attempt(ctx)
		if resolved {
			return a.resolve(err)
		}
	}
}

// recordCause records why the append is still unresolved. Cancellation of ctx does not overwrite an
// earlier cause.
func (a *appendOp) recordCause(ctx context.Context, err error) {
	if ctx.Err() == nil || a.cause == nil {
		a.cause = err
	}
}

// giveUp abandons an unresolved append and returns the error to report. If the entry may have been
// stored, the cause is included as text instead of being wrapped, so that [errors.Is] cannot match
// a sentinel error that means "not stored".
func (a *appendOp) giveUp(err error) error {
	if a.cause != nil {
		err = fmt.Errorf("%w: last attempt: %s", err, a.cause.Error())
	}
	if !a.sent {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	a.s.pending = &a.entry
	return fmt.Errorf("%w: %s", ErrAppendUnknown, err.Error())
}

func (a *appendOp) resolve(err error) error {
	a.s.pending = nil
	if err == nil {
		a.s.tail = Tip{a.entry.Seq, a.entry.SHA256}
	}
	return err
}

// attempt tries once to append the entry, and reports whether the outcome of the append is now
// known.
func (a *appendOp) attempt(ctx context.Context) (resolved bool, err error) {
	// After a reconnect, inspect the log before publishing. The server may have restarted with
	// damaged files and truncated the log without resetting its sequence counter, which the
	// expected-sequence header would not detect.
	reconnects := a.s.nc.Stats().Reconnects
	if reconnects != a.s.verified || a.sent {
		if resolved, free, err := a.inspectLog(ctx); resolved || !free {
			return resolved, err
		}
		a.s.verified = reconnects
	}
	answer, err := a.s.publish(ctx, a.entry)
	switch answer {
	case publishStored:
		return true, nil
	case publishRejected:
		if !a.sent {
			return true, err
		}
	case publishUnknown:
		a.sent = true
	case publishMisplaced:
		return true, err
	case publishNotSent, publishWrongSequence:
	}
	a.recordCause(ctx, err)
	resolved, free, err := a.inspectLog(ctx)
	if resolved {
		return true, err
	}
	if answer == publishWrongSequence && free {
		// The server rejected the expected sequence number, even though a read shows that the log
		// ends just before this entry.
		return a.countContradiction(a.entry.Seq, "the stream reports that the entry exists, but does not return it")
	}
	if free {
		a.contradictions = 0
	}
	return false, nil
}

// inspectLog reads the log to try to determine the outcome of the append. If `free` is true, the
// log ends with the previous entry, so it is safe to send or resend the new entry.
func (a *appendOp) inspectLog(ctx context.Context) (resolved, free bool, err error) {
	found, err := a.s.checkSlot(ctx, a.entry)
	var d *Distrust
	switch {
	case errors.As(err, &d):
		return true, false, err
	case err != nil:
		a.recordCause(ctx, err)
		return false, false, nil
	}
	switch found {
	case slotOurs:
		return true, false, nil
	case slotTaken:
		return true, false, ErrConflict
	case slotPrevDiffers:
		return true, false, distrustf(a.entry.Seq-1, "the entry differs from the one previously stored at this sequence number")
	case slotPrevMissing:
		resolved, err = a.countContradiction(a.entry.Seq-1, "missing")
		// The replica that served the read may simply be lagging. In a cluster, publish the entry
		// anyway and let the server check the expected sequence number.
		return resolved, a.s.initial.Replicas > 1, err
	}
	return false, true, nil
}

// countContradiction records an inconsistency that could be caused either by damage to the log or
// by a leader election. If there have been too many in a row, it returns an error that reports the
// log as damaged.
func (a *appendOp) countContradiction(seq uint64, reason string) (bool, error) {
	a.contradictions++
	if a.contradictions <= a.maxContradictions() {
		return false, nil
	}
	return true, distrustf(seq, "%s", reason)
}

// slotState describes what the log contains at the sequence number where an entry is about to be
// appended.
type slotState int

const (
	slotFree        slotState = iota // the log ends with the previous entry
	slotOurs                         // the entry is already stored
	slotTaken                        // a different entry is stored at this sequence number
	slotPrevMissing                  // the previous entry is missing
	slotPrevDiffers                  // the previous entry's digest differs from the expected one
)

// checkSlot reads the log at e's sequence number and at the preceding one, and returns the state of
// e's slot. A reply from any replica is enough to prove that e is stored, but all other states must
// be confirmed by the stream leader.
func (s *Stream) checkSlot(ctx context.Context, e events.Stored) (slotState, error) {
	first := max(e.Seq, 2) - 1
	msgs, err := s.fetch(ctx, first, int(e.Seq-first)+1)
	if err != nil {
		return slotFree, err
	}
	if found := classifySlot(msgs, e); found == slotOurs {
		return slotOurs, nil
	}
	msgs = nil
	for seq := first; seq <= e.Seq; seq++ {
		m, there, err := s.getFromLeader(ctx, seq)
		if err != nil {
			return slotFree, err
		}
		if there {
			msgs = append(msgs, m)
		}
	}
	if found := classifySlot(msgs, e); !s.initial.Purgeable || found != slotPrevMissing && (found != slotFree || e.Seq > 1) {
		return found, nil
	}
	return s.checkArchivedSlot(ctx, e)
}

func classifySlot(msgs []message, e events.Stored) slotState {
	before := e.Seq == 1
	for _, m := range msgs {
		switch {
		case m.seq == e.Seq && bytes.Equal(m.body, e.Body):
			return slotOurs
		case m.seq == e.Seq:
			return slotTaken
		case m.seq == e.Seq-1 && events.DigestBytes(m.body) != e.Prev:
			return slotPrevDiffers
		case m.seq == e.Seq-1:
			before = true
		}
	}
	if !before {
		return slotPrevMissing
	}
	return slotFree
}
