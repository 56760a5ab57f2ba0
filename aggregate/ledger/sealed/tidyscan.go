package sealed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

const (
	// The sweep examines one payload in a pass for each keepPerSwept of `keep`, and at least minSwept.
	// Passes are half of `keep` apart, so that is a batch in ten minutes, however frequent they are.
	keepPerSwept = 20 * time.Minute / defaultTidyBatch
	minSwept     = 64
	// watchedPerSecond limits the rate at which watched payloads are examined again.
	watchedPerSecond = 256

	maxConcurrentReads = 32
)

// tidyProgress lets [Store.Tidy] examine only the payloads that may have become unneeded. The stream is
// ordered by age, and has two cursors:
//
//	oldest ──────────────── expiry ─────────────── sweep ────────── newest
//	       removed or watched      examined once         not examined
//
// The expiry cursor passes a payload once it is older than `keep`, and watches it if it is still needed.
// The sweep finds those that can go earlier: orphans, and the payloads of collected or restored effects.
// Its speed is limited, and it starts over only if one of those may be behind it.
//
// Nothing is persisted. After a restart, the expiry cursor meets only the watched payloads again.
type tidyProgress struct {
	created       time.Time // of the stream
	expiry, sweep uint64    // the sequence numbers at which the cursors continue
	watched       map[uint64]watchedPayload

	isSweepAtEnd bool
	isSweepStale bool // a payload behind the sweep may have become unneeded
	records      recordMark

	closeDue      events.Instant // when to close an external server's open block
	closedThrough uint64         // the stream's last sequence number after that was last done
}

// A watchedPayload is an orphan, or a payload that the expiry cursor has passed.
type watchedPayload struct {
	storedPayload
	due events.Instant // when to examine it again
}

// A recordMark shows whether records have been collected, for which the state has no counter.
type recordMark struct {
	count           int
	nextCollectable events.Instant
}

func (m recordMark) hasCollectedSince(earlier recordMark) bool {
	return m.count < earlier.count || m.nextCollectable != earlier.nextCollectable
}

// follow starts over if the stream is new to this node, or has been replaced or rolled back.
func (p *tidyProgress) follow(stream *jetstream.StreamInfo) {
	if p.watched == nil || !stream.Created.Equal(p.created) || max(p.expiry, p.sweep) > stream.State.LastSeq+1 {
		*p = tidyProgress{created: stream.Created, expiry: 1, watched: map[uint64]watchedPayload{}, isSweepAtEnd: true, isSweepStale: true}
	}
}

func (t *tidyPass) run(ctx context.Context) error {
	state, instant, err := t.now(ctx)
	if err != nil {
		return err
	}
	t.began = instant
	t.loadExpiry(ctx, state.Head().Time)
	if err := t.examineWatched(ctx, instant); err != nil {
		return err
	}
	before := state.Head().Clock.WallTime(instant).Add(-t.keepAt(instant))
	if err := t.advanceExpiry(ctx, before); err != nil {
		return err
	}
	return t.advanceSweep(ctx, before, recordMark{state.EffectCount(), state.NextCollectable()})
}

func (t *tidyPass) examineWatched(ctx context.Context, instant events.Instant) error {
	var due []storedPayload
	for _, w := range t.progress.watched {
		if w.due <= instant {
			due = append(due, w.storedPayload)
		}
	}
	// The server compacts a block after deletions that are out of order.
	slices.SortFunc(due, func(a, b storedPayload) int { return cmp.Compare(a.seq, b.seq) })
	for batch := range slices.Chunk(due, t.store.tidyBatch) {
		judged, at, err := t.judge(ctx, batch)
		if err != nil {
			return err
		}
		if err := t.removeEach(ctx, judged); err != nil {
			return err
		}
		t.watch(judged, at)
	}
	return nil
}

// advanceExpiry examines the payloads that were stored before a time.
func (t *tidyPass) advanceExpiry(ctx context.Context, before events.Instant) error {
	for p := t.progress; ; {
		batch, err := t.readBatch(ctx, p.expiry, t.store.tidyBatch, before)
		if err != nil || len(batch) == 0 {
			return err
		}
		judged, at, err := t.judge(ctx, batch)
		if err != nil {
			return err
		}
		t.dropBlocks(judged)
		if err := t.removeEach(ctx, judged); err != nil {
			return err
		}
		p.expiry = judged[len(judged)-1].seq + 1
		t.watch(judged, at)
		if len(batch) < t.store.tidyBatch {
			return nil
		}
	}
}

// advanceSweep examines one batch of the payloads that the expiry cursor has not reached.
func (t *tidyPass) advanceSweep(ctx context.Context, before events.Instant, records recordMark) error {
	p := t.progress
	p.isSweepStale, p.records = p.isSweepStale || records.hasCollectedSince(p.records), records
	if p.isSweepAtEnd && p.isSweepStale {
		p.sweep, p.isSweepAtEnd, p.isSweepStale = 0, false, false
	}
	limit := int(min(time.Duration(t.store.tidyBatch), max(minSwept, t.keep/keepPerSwept)))
	batch, err := t.readBatch(ctx, max(p.sweep, p.expiry), limit, aggregate.Never)
	if err != nil {
		return err
	}
	if len(batch) == 0 {
		p.isSweepAtEnd = true
		return nil
	}
	judged, at, err := t.judge(ctx, batch)
	if err != nil {
		return err
	}
	// Those that have expired since the pass began are left to the expiry cursor, which can drop their block.
	for i, j := range judged {
		judged[i].isNeeded = j.isNeeded || j.isReferenced && !j.isRestamped && j.storedAt >= before
	}
	t.dropBlocks(judged)
	if err := t.removeEach(ctx, judged); err != nil {
		return err
	}
	p.sweep, p.isSweepAtEnd = batch[len(batch)-1].seq+1, len(batch) < limit
	// The expiry cursor would reach a restamped payload too late.
	p.isSweepStale = p.isSweepStale || slices.ContainsFunc(judged, func(j judgedPayload) bool { return j.isRestamped && !j.isGone })
	t.watch(judged, at)
	return nil
}

// watch updates the watched payloads after an examination.
func (t *tidyPass) watch(judged []judgedPayload, at events.Instant) {
	p := t.progress
	mustWatch := func(j judgedPayload) bool { return !j.isGone && (j.seq < p.expiry || !j.isReferenced) }
	for _, j := range judged {
		delete(p.watched, j.seq)
	}
	judged = slices.DeleteFunc(slices.Clone(judged), func(j judgedPayload) bool { return !mustWatch(j) })
	nextTurn := at.Add(time.Duration((len(p.watched)+len(judged))/watchedPerSecond) * time.Second)
	for _, j := range judged {
		due := nextTurn
		if expiry := j.updatedAt.Add(t.keep); j.isReferenced && expiry > at {
			due = min(due, expiry)
		}
		p.watched[j.seq] = watchedPayload{j.storedPayload, due}
	}
}

// readBatch returns consecutive payloads that were stored before a time, beginning at a sequence number.
// Reading one at a time could not keep up with concurrent producers, so it reads more and more at once
// for as long as the stream has no gaps.
func (t *tidyPass) readBatch(ctx context.Context, from uint64, limit int, before events.Instant) (batch []storedPayload, _ error) {
	for width := 1; len(batch) < limit; {
		found, err := t.readNext(ctx, from, min(width, limit-len(batch)))
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrAway, err)
		}
		width = min(2*width, maxConcurrentReads)
		for _, p := range found {
			if p.seq == 0 || p.storedAt >= before {
				return batch, nil
			}
			hasGap := p.seq != from
			batch, from = append(batch, p), p.seq+1
			if hasGap {
				width = 1
				break
			}
		}
	}
	return batch, nil
}

// readNext returns the first payload at or after each of n sequence numbers, or the zero value if there is none.
func (t *tidyPass) readNext(ctx context.Context, from uint64, n int) ([]storedPayload, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	found := make([]storedPayload, n)
	var reads errgroup.Group
	for i := range found {
		reads.Go(func() error {
			m, err := beside.AtLeader(ctx, t.store.js, wire.PayloadStream, beside.Request{Seq: from + uint64(i), NextFor: ">"})
			if errors.Is(err, jetstream.ErrMsgNotFound) {
				return nil
			}
			if err == nil {
				found[i] = storedPayload{m.Subject, m.Sequence, events.InstantOf(m.Time)}
			}
			return err
		})
	}
	return found, reads.Wait()
}
