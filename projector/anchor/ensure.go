package anchor

import (
	"context"
	"fmt"
)

// A commitGroup is a group of concurrent callers that share a single write and sync.
type commitGroup struct {
	mark Mark          // the latest mark requested by any caller in the group
	turn chan struct{} // receives the write token when the group is allowed to write
	done chan struct{} // closed when the write has finished
	err  error         // result of the write; valid after done is closed
}

func newCommitGroup() *commitGroup {
	return &commitGroup{turn: make(chan struct{}, 1), done: make(chan struct{})}
}

// Ensure blocks until m or a later mark is durable. It returns [ErrOther] if m belongs to a
// different log.
//
// After any other error, m may or may not be durable. Earlier marks are unaffected, and the next
// call to Ensure retries the write. If ctx is canceled, Ensure stops waiting, but a write that is
// already in progress continues.
func (a *Anchor) Ensure(ctx context.Context, m Mark) error {
	r, err := a.join(m)
	if r == nil || err != nil {
		return err
	}
	select {
	case <-r.turn: // one caller writes on behalf of the whole group
		return a.writeGroup(r, nil)
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// join adds m to the group that will be written next, and returns that group. It returns nil if m
// is already durable.
func (a *Anchor) join(m Mark) (*commitGroup, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.durable.checkSameLog(m); err != nil {
		return nil, err
	}
	if m.Seq <= a.durable.Seq {
		return nil, nil
	}
	r := a.nextGroup
	if r.mark.Seq == 0 {
		r.mark = m
	}
	if err := r.mark.checkSameLog(m); err != nil {
		return nil, err
	}
	if m.Seq > r.mark.Seq {
		r.mark = m
	}
	return r, nil
}

// Replace sets the anchor's mark to m unconditionally, even if m is older than the current mark or
// belongs to a different store. Use it only after an operator has recovered the log (specification
// section 16). Any caller that is still waiting for a mark from the previous log receives
// [ErrOther].
func (a *Anchor) Replace(ctx context.Context, m Mark) error {
	for {
		a.mu.Lock()
		r := a.nextGroup
		a.mu.Unlock()
		select {
		case <-r.turn:
			return a.writeGroup(r, &m)
		case <-r.done: // another caller got the write token, so try again with the next group
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// writeGroup writes the group's mark, or `instead` if it is not nil, and then passes the write
// token to the next group. The caller must hold the token.
func (a *Anchor) writeGroup(r *commitGroup, instead *Mark) error {
	a.mu.Lock()
	a.nextGroup = newCommitGroup()
	mark := r.mark
	if instead != nil {
		mark, r.err = *instead, ErrOther
	} else {
		// Replace may have been called since the group was formed
		r.err = a.durable.checkSameLog(mark)
	}
	err := r.err
	last, slot := a.durable, a.slot
	a.mu.Unlock()
	if instead != nil || err == nil && mark.Seq > last.Seq {
		last, slot = slotRecord{Count: last.Count + 1, Mark: mark}, 1-slot
		err = a.write(slot, last)
	}
	a.mu.Lock()
	if err == nil {
		a.durable, a.slot = last, slot
	} else if r.err == nil {
		r.err = err
	}
	a.nextGroup.turn <- struct{}{}
	a.mu.Unlock()
	close(r.done)
	return err
}

// write durably writes a record to a slot. The caller must hold the write token.
func (a *Anchor) write(slot int, r slotRecord) error {
	content, err := r.encode()
	if err == nil {
		_, err = a.file.WriteAt(content, int64(slot)*slotSize)
	}
	if err == nil {
		err = a.file.SyncData()
	}
	if err != nil {
		return fmt.Errorf("write anchor: %w", err)
	}
	return nil
}
