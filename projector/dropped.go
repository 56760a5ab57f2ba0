package projector

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Dropped returns the total of the dropped steps that a user may see or, if the caller is nil, a total
// for each tenant that has any. It is cheap unless a dropped step has changed since the previous call.
// The caller must not modify the result.
//
// If the store has failed, or does not respond before ctx ends, Dropped returns the previous result
// with an error.
func (p *Projection) Dropped(ctx context.Context, c *aggregate.Caller) ([]aggregate.DroppedSteps, error) {
	var reader aggregate.Caller // the zero value stands for the owner
	if c != nil {
		reader = *c
		if reader == (aggregate.Caller{}) {
			return nil, nil
		}
	}
	err := p.dropped.run(ctx, func() error { return p.refreshDropped(reader) })
	return p.dropped.get(reader).totals, err
}

func (p *Projection) refreshDropped(reader aggregate.Caller) error {
	return p.withSnapshot(func(s snapshot) error {
		s.state = s.state.Reading()
		now, basis := p.now(s.state), countBasis{s.droppedChanges, s.state.Head().Retractions}
		// Between an effect's expiry and the sweep that records it, only the state shows the step.
		if old := p.dropped.get(reader); old.isValid(basis, now) && !s.state.IsSweepDue(now) {
			return nil
		}
		x := &droppedCounter{stepAccess: newStepAccess(s, reader), decoder: newNotDoneDecoder(s.state),
			count: cachedCount[aggregate.DroppedSteps]{basis: basis, from: now, until: math.MaxInt64}}
		if err := errors.Join(x.run(now), s.state.Unread()); err != nil {
			return err
		}
		p.dropped.set(reader, x.count)
		return nil
	})
}

// A droppedCounter is one count of the dropped steps.
type droppedCounter struct {
	stepAccess
	decoder *notDoneDecoder
	count   cachedCount[aggregate.DroppedSteps]
}

func (x *droppedCounter) run(now events.Instant) error {
	x.state.EachLapsedDropped(now, func(n *aggregate.NotDone) {
		x.add(n, []byte(n.EffectID))
		x.count.until = now // the count is not reused, because the step's changes do not reach the basis
	})
	it, err := x.rows.NewIter(&pebble.IterOptions{LowerBound: droppedPrefix(now.Add(-aggregate.DroppedFor) + 1), UpperBound: []byte{tableDropped + 1}})
	if err != nil {
		return err
	}
	for valid := it.First(); valid; valid = it.Next() {
		var n *notDoneGroup
		if n, err = x.decoder.decode(it.Value()); err != nil {
			break
		}
		if n.DroppedAt > now {
			x.count.until = min(x.count.until, n.DroppedAt)
			break
		}
		x.count.until = min(x.count.until, n.DroppedAt.Add(aggregate.DroppedFor))
		if !n.isCalledOff() {
			x.add(&n.NotDone, droppedKeyEffect(it.Key()))
		}
	}
	return errors.Join(err, it.Error(), it.Close())
}

func (x *droppedCounter) add(n *aggregate.NotDone, id []byte) {
	isOwner := x.reader == aggregate.Caller{}
	switch {
	case !isOwner && n.Tenant != x.reader.Tenant:
	case isOwner || x.isVisible(n, id):
		x.totalOf(n.Tenant).Add(n)
	default:
		x.totalOf(n.Tenant).HasOthers = true
	}
}

func (x *droppedCounter) totalOf(t events.Tenant) *aggregate.DroppedSteps {
	i, found := slices.BinarySearchFunc(x.count.totals, t, func(d aggregate.DroppedSteps, t events.Tenant) int { return cmp.Compare(d.Tenant, t) })
	if !found {
		x.count.totals = slices.Insert(x.count.totals, i, aggregate.DroppedSteps{Tenant: t})
	}
	return &x.count.totals[i]
}
