package sealed

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// defaultTidyBatch is the number of payloads that [Store.Tidy] examines at a time, which bounds its memory.
const defaultTidyBatch = 10_000

// maxStampLag is how much later than its effect's last event a payload can appear to have been stored,
// because the server has its own clock.
const maxStampLag = time.Second

// A stateReader returns a state that is up to date with the log, and the ledger time.
type stateReader = func(context.Context) (*aggregate.State, events.Instant, error)

// Tidy removes payloads that are no longer needed. A payload is removed if its effect finished at
// least `keep` ago, if its effect has been garbage-collected, or if its request never produced an
// event. It stays while its step needs attention and an operator can retry it.
//
// A call continues where the previous one ended; see [tidyProgress]. Calls should be half of `keep`
// apart, and at most ten minutes.
//
// The `now` callback must return a state that is up to date with the log at the time of the call.
func (s *Store) Tidy(ctx context.Context, keep time.Duration, now stateReader) (gone int, err error) {
	at, err := s.attach(ctx)
	if err != nil {
		return 0, err
	}
	s.tidyMu.Lock()
	defer s.tidyMu.Unlock()
	asking, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	stream, err := s.js.Stream(asking, wire.PayloadStream)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrAway, err)
	}
	info := stream.CachedInfo()
	s.tidied.follow(info)
	s.saveExpiry(ctx) // retries a failed write
	if info.State.Msgs == 0 {
		return 0, nil
	}
	pass := tidyPass{store: s, at: at, progress: &s.tidied, keep: keep, now: now}
	err = pass.run(ctx)
	if s.config.Embedded != nil {
		err = errors.Join(err, s.config.Embedded.CompactBlocks(wire.PayloadStream))
	} else if err == nil && !s.config.Overwrite {
		err = pass.closeBlock(ctx, info.State.LastSeq)
	}
	return pass.gone, err
}

// A tidyPass is one call of [Store.Tidy].
type tidyPass struct {
	store    *Store
	at       *streamAndKey
	progress *tidyProgress
	keep     time.Duration
	now      stateReader
	began    events.Instant // in ledger time
	gone     int
}

// A storedPayload identifies a message of the payload stream.
type storedPayload struct {
	ref      string
	seq      uint64
	storedAt events.Instant // by the server's clock
}

// A judgedPayload is a payload with what the state says about it.
type judgedPayload struct {
	storedPayload
	isNeeded     bool
	isReferenced bool
	isRestamped  bool           // it was stored after its effect's last event, as by a restore
	updatedAt    events.Instant // time of the last event of its effects
	isGone       bool
}

// judge decides which payloads are still needed, and returns the ledger time of that decision.
func (t *tidyPass) judge(ctx context.Context, payloads []storedPayload) ([]judgedPayload, events.Instant, error) {
	// Read the state last. That way, a payload that is in use is either needed by the state, or not removable.
	t.store.holds.startExamining(payloads)
	state, instant, err := t.now(ctx)
	if err != nil {
		return nil, 0, err
	}
	needed, updatedAt := make(map[string]bool, len(payloads)), make(map[string]events.Instant, len(payloads))
	for _, p := range payloads {
		needed[p.ref] = false
	}
	state.EachSealed(needed, func(e *aggregate.Effect) {
		ref := e.Prepared.PayloadRef
		updatedAt[ref] = max(updatedAt[ref], e.UpdatedAt)
		needed[ref] = needed[ref] || NeedsPayload(state, e, t.keepAt(instant), instant)
	})
	if err := state.Unread(); err != nil {
		return nil, 0, err
	}
	clock, judged := state.Head().Clock, make([]judgedPayload, len(payloads))
	for i, p := range payloads {
		last, isReferenced := updatedAt[p.ref]
		isRecentOrphan := !isReferenced && IsRecentOrphan(state, p.storedAt, instant)
		judged[i] = judgedPayload{storedPayload: p, isNeeded: needed[p.ref] || isRecentOrphan, isReferenced: isReferenced,
			isRestamped: isReferenced && p.storedAt > clock.WallTime(last).Add(maxStampLag), updatedAt: last}
		if !judged[i].isNeeded {
			t.store.expiry.upTo = max(t.store.expiry.upTo, last)
		}
	}
	t.store.saveExpiry(ctx)
	return judged, instant, nil
}
