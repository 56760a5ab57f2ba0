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

// changes handles `effect.changes` requests (invariants P12 and P17).
func (q *Queries) changes(ctx context.Context, c aggregate.Caller, r wire.ChangesRequest) (any, *wire.Error) {
	waiting, cancel := context.WithTimeout(ctx, wire.WaitFor(r.TimeoutMS))
	defer cancel()
	searching, stopSearch := context.WithTimeout(ctx, denialTimeout)
	defer stopSearch()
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
	denials := denialReader{Queries: q, producer: c}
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
		page, err := p.renderChanges(c, cursor, list, limit)
		if err != nil {
			return nil, newUnavailableError(err)
		}
		page.Incomplete = page.Incomplete || isLost
		hasMore := page.isCut
		var unread *wire.Error
		if q.denials != nil && list.state.Format() >= formatWithDenials {
			page.Denied, page.DeniedIncomplete = []wire.DeniedRequest{}, isLost || page.hasGap
			if !page.isCut && !page.isFull() {
				hasMore, unread = denials.fill(ctx, page)
			}
		}
		cursor = page.next
		page.Cursor = cursor.encode(list.state.Head().LedgerID, c)
		switch {
		case !page.IsEmpty(): // the cursor has not passed any unread denial
			return &page.Changes, nil
		case unread != nil:
			return nil, unread
		case waiting.Err() != nil && ctx.Err() != nil:
			return nil, newUnavailableError(ctx.Err())
		case waiting.Err() != nil && p.stopped.Load():
			return nil, wire.NewError(wire.LedgerUnavailable, "this node has stopped reading the log, so it cannot report further changes")
		case hasMore && !page.isCut && searching.Err() == nil: // an empty page would hide the remaining denials
			continue
		case waiting.Err() != nil:
			return &page.Changes, nil
		case hasMore: // everything so far was omitted, such as the effects of an earlier user of the name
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

// A changePage is a page of changes that is being built.
type changePage struct {
	wire.Changes
	next   changeCursor
	limit  int
	size   int64
	isCut  bool // further changes of effects follow
	hasGap bool // the log has recorded a gap since the request's cursor was made
}

func (page *changePage) isFull() bool {
	return len(page.Items)+len(page.Denied) >= page.limit || page.size >= maxPageBytes
}

// A changeItem is the view of a live or collected effect, with an estimate of its size.
type changeItem struct {
	*wire.Effect
	size int64
}

func (page *changePage) add(item changeItem) {
	page.Items, page.size = append(page.Items, item.Effect), page.size+item.size
}

// findItem returns an item without an effect if the producer has no such effect.
func (p *Projection) findItem(s *aggregate.State, c aggregate.Caller, id events.EffectID, now events.Instant) (changeItem, error) {
	if e := s.Effect(id); e != nil {
		if !s.MaySee(c, e) {
			return changeItem{}, nil
		}
		return changeItem{s.View(e, now), e.Size}, nil
	}
	left, err := p.findCollectedRecord(s, id)
	if err != nil || left == nil || !s.OwnsCollected(c, left) {
		return changeItem{}, err
	}
	return changeItem{s.CollectedView(left), int64(collectedViewBytes + len(left.RunID) + len(left.CausalID))}, nil
}

// renderChanges builds the items of the page that follows a cursor.
func (p *Projection) renderChanges(c aggregate.Caller, from changeCursor, list changeList, limit int) (*changePage, error) {
	s := list.state.Reading()
	head, now := s.Head(), p.now(s)
	page := &changePage{limit: limit, isCut: list.isCut, hasGap: head.Gap != nil && head.Gap.Position.Seq > from.seq,
		next: changeCursor{through: from.through, seq: head.Seq, digest: shorten(head.SHA256).forUser(s, c), denials: from.denials}}
	page.Changes = wire.Changes{Items: []*wire.Effect{}, Position: head.Last, Incomplete: page.hasGap}
	listed := map[events.EffectID]bool{}
	for _, change := range list.changes {
		if page.isFull() {
			page.isCut = true
			break
		}
		items, err := p.findChangedAttempts(s, c, change, listed, now)
		if err != nil {
			return nil, err
		}
		// A cursor cannot divide a change, so a page with a limit of 1 can have two items.
		if len(page.Items) > 0 && len(page.Items)+len(items) > limit {
			page.isCut = true
			break
		}
		page.next.through = change.at
		for _, item := range items {
			page.add(item)
			listed[item.EffectID], page.Incomplete = true, page.Incomplete || item.Collected
		}
	}
	if !page.isCut {
		page.next.through = head.Last
	}
	return page, s.Unread()
}

// findChangedAttempts returns the items that a change adds to a page: its effect, and the step's latest
// attempt, whose advice depends on the earlier ones. It omits an attempt that has a later change.
func (p *Projection) findChangedAttempts(s *aggregate.State, c aggregate.Caller, x change, listed map[events.EffectID]bool, now events.Instant) (items []changeItem, _ error) {
	for id := x.effect; id != "" && !listed[id]; {
		if e := s.Effect(id); e != nil && x.at.Less(e.Position) {
			break
		}
		item, err := p.findItem(s, c, id, now)
		if item.Effect == nil {
			return items, err
		}
		items, id = append(items, item), item.LatestAttempt
	}
	return items, nil
}
