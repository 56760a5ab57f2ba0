package projector

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

const (
	defaultChangesPageSize = 100
	// changeDelay is the age at which a change is returned. Most effects change several times in
	// quick succession, and are then returned only once.
	changeDelay = 25 * time.Millisecond
	// collectedViewBytes is an upper bound on the size of a collected effect's view, apart from its
	// run ID and causal ID.
	collectedViewBytes = 1 << 10
	// logEndGrace is how long a log may take to show the entry of a cursor, before it counts as
	// having gone backwards. A replicated stream can lag briefly after its leader changes.
	logEndGrace = time.Second
)

// changes handles `effect.changes` requests (invariant P12).
func (q *Queries) changes(ctx context.Context, c aggregate.Caller, r wire.ChangesRequest) (any, *wire.Error) {
	waiting, cancel := context.WithTimeout(ctx, wire.WaitFor(r.TimeoutMS))
	defer cancel()
	p := q.projection
	if refusal := q.requireEntry(ctx, q.node.Acknowledged()); refusal != nil {
		return nil, refusal
	}
	cursor, refusal := parseChangeCursor(r.After, p.State().Head().LedgerID, c)
	if refusal != nil {
		return nil, refusal
	}
	isLost, refusal := q.isHistoryLost(ctx, c, cursor)
	if refusal != nil {
		return nil, refusal
	}
	if isLost { // any effect may differ from what the producer has seen
		cursor = changeCursor{}
	}
	limit := int(min(cmp.Or(r.Limit, defaultChangesPageSize), maxPageSize))
	var woken <-chan struct{}
	for {
		list, err := p.changesAfter(c, cursor.through, limit)
		if delay := p.remainingDelay(list); delay > 0 && wait.For(waiting, delay) {
			list, err = p.changesAfter(c, cursor.through, limit)
		}
		if err != nil {
			return nil, newUnavailableError(err)
		}
		if user, _ := list.state.User(c.Actor()); user.Role != events.RoleProducer {
			return nil, wire.NewError(wire.Forbidden, "only a producer can follow the changes of its effects")
		}
		var page *wire.Changes
		if page, cursor, err = p.renderChanges(c, cursor, list, limit); err != nil {
			return nil, newUnavailableError(err)
		}
		page.Incomplete = page.Incomplete || isLost
		switch {
		case len(page.Items) > 0 || page.Incomplete:
			return page, nil
		case waiting.Err() != nil && ctx.Err() != nil:
			return nil, newUnavailableError(ctx.Err())
		case waiting.Err() != nil && p.stopped.Load():
			return nil, wire.NewError(wire.LedgerUnavailable, "this node has stopped reading the log, so it cannot report further changes")
		case waiting.Err() != nil:
			return page, nil
		case list.isCut: // the effects belong to an earlier user of the name
			continue
		case woken == nil:
			var leave func()
			woken, leave = p.recent.watch(c)
			if woken == nil {
				return nil, wire.NewError(wire.QuotaExceeded, "too many requests are waiting for changes; retry with the same cursor")
			}
			defer leave()
			continue // a change may have been applied before the watch began
		}
		select {
		case <-woken:
		case <-waiting.Done():
		case <-p.done:
			return nil, newUnavailableError(ErrClosed)
		}
	}
}

// requireEntry waits until an entry has been applied. Unlike [Queries.Fresh], it fails if that
// takes too long.
func (q *Queries) requireEntry(ctx context.Context, seq uint64) *wire.Error {
	switch err := q.awaitWithTimeout(ctx, 2*freshnessTimeout, events.Position{Seq: seq}); {
	case err == nil:
		return nil
	case !errors.Is(err, context.DeadlineExceeded):
		return newUnavailableError(err)
	}
	return wire.NewError(wire.LedgerUnavailable, "this node has not caught up with the log yet; retry the same request")
}

// isHistoryLost reports whether the log no longer contains the entry from which a cursor was made,
// or the user for whom it was made. If the node is merely behind, it waits for that entry.
func (q *Queries) isHistoryLost(ctx context.Context, producer aggregate.Caller, c changeCursor) (bool, *wire.Error) {
	if c.seq == 0 {
		return false, nil
	}
	if q.projection.State().Seq() < c.seq {
		isShorter, err := q.endsBefore(ctx, c.seq)
		if isShorter && q.awaitWithTimeout(ctx, logEndGrace, events.Position{Seq: c.seq}) == nil {
			isShorter = false
		} else if isShorter {
			isShorter, err = q.endsBefore(ctx, c.seq)
		}
		if err != nil {
			return false, newUnavailableError(err)
		}
		if isShorter {
			return true, nil
		}
		if refusal := q.requireEntry(ctx, c.seq); refusal != nil {
			return false, refusal
		}
	}
	digest, err := q.projection.digestOf(c.seq)
	if err != nil {
		return false, newUnavailableError(err)
	}
	return digest.forUser(q.projection.State(), producer) != c.digest, nil
}

// endsBefore reports whether the log is known to end before an entry.
func (q *Queries) endsBefore(ctx context.Context, seq uint64) (bool, error) {
	l, ok := q.log.(interface {
		Last(context.Context) (uint64, error)
	})
	if !ok {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, freshnessTimeout)
	defer cancel()
	last, err := l.Last(ctx)
	return err == nil && last < seq, err
}

// remainingDelay returns the time until the first change in a list is changeDelay old.
func (p *Projection) remainingDelay(list changeList) time.Duration {
	if len(list.changes) == 0 {
		return 0
	}
	return changeDelay - max(0, time.Duration(p.now(list.state)-list.changes[0].time))
}

// renderChanges builds the page that follows a cursor, and returns it along with its own cursor.
func (p *Projection) renderChanges(c aggregate.Caller, from changeCursor, list changeList, limit int) (*wire.Changes, changeCursor, error) {
	s := list.state.Reading()
	head, now := s.Head(), p.now(s)
	page := &wire.Changes{Items: []*wire.Effect{}, Position: head.Last, Incomplete: head.Gap != nil && head.Gap.Position.Seq > from.seq}
	next := changeCursor{through: from.through, seq: head.Seq, digest: shorten(head.SHA256).forUser(s, c)}
	collected := map[events.EffectID]bool{}
	var size int64
	for _, change := range list.changes {
		if len(page.Items) == limit || size >= maxPageBytes {
			list.isCut = true
			break
		}
		next.through = change.at
		if e := s.Effect(change.effect); e != nil {
			if !change.at.Less(e.Position) && s.MaySee(c, e) {
				page.Items, size = append(page.Items, s.View(e, now)), size+e.Size
			}
			continue
		}
		if collected[change.effect] {
			continue
		}
		collected[change.effect] = true
		left, err := p.findCollectedRecord(s, change.effect)
		if err != nil {
			return nil, from, err
		}
		if left != nil && s.OwnsCollected(c, left) {
			page.Items, page.Incomplete = append(page.Items, s.CollectedView(left)), true
			size += int64(collectedViewBytes + len(left.RunID) + len(left.CausalID))
		}
	}
	if !list.isCut {
		next.through = head.Last
	}
	page.Cursor = next.encode(head.LedgerID, c)
	return page, next, s.Unread()
}
