package projector

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file contains the parts of a list that apply only to the steps that are not done.

// notDoneSpans returns the key ranges of the steps that are not done. They include the open effects that
// are listed as refused as soon as they have lapsed.
func (f *filter) notDoneSpans(before events.EffectID) []span {
	t := f.caller.Tenant
	return []span{f.span(notDonePrefix(t), before), f.span(statePrefix(t, wire.StatePrepared), before), f.span(statePrefix(t, wire.StatePermitted), before)}
}

// A notDoneScreen rules out the rows of [filter.notDoneSpans] without reading their records.
type notDoneScreen struct {
	snapshot
	filter  *filter
	now     events.Instant
	decoder *notDoneDecoder
}

func newNotDoneScreen(s snapshot, f *filter, now events.Instant) *notDoneScreen {
	return &notDoneScreen{snapshot: s, filter: f, now: now, decoder: newNotDoneDecoder(s.state)}
}

// excludes reports whether the effect of a row cannot match the filter.
func (x *notDoneScreen) excludes(id events.EffectID, value []byte) (bool, error) {
	_, excluded, err := x.summarize(id, value)
	return excluded, err
}

// summarize is like [notDoneScreen.excludes], and also returns the summary of a matching effect if it
// has one. The summary is valid until the next call.
func (x *notDoneScreen) summarize(id events.EffectID, value []byte) (_ *wire.Effect, excluded bool, _ error) {
	f := x.filter
	if len(value) == 0 {
		e := x.state.Effect(id)
		return nil, e == nil || !x.state.HasLapsed(e, x.now), nil
	}
	n, err := x.decoder.decode(value)
	if err != nil || n.isCalledOff() || f.excludesNotDone(&n.NotDone, x.now) {
		return nil, true, err
	}
	summary, err := getOptional(x.rows, append(creationIndexPrefix(f.caller.Tenant), id...))
	if len(summary) == 0 { // the effect has been collected
		return nil, false, err
	}
	v, err := f.summaries.decode(f.caller.Tenant, summary)
	if err != nil {
		return nil, true, err
	}
	if f.needsRecord(v) {
		return nil, false, nil
	}
	v.EffectID, v.MaxCost, v.NotDone = id, n.Requested, &wire.NotDone{Dropped: n.IsDropped(x.now)}
	return v, !f.selects(v), nil
}

// excludesNotDone reports whether the fields that [encodeNotDone] keeps show that n does not match.
func (f *filter) excludesNotDone(n *aggregate.NotDone, now events.Instant) bool {
	switch {
	case f.unindexed.Dropped && !n.IsDropped(now),
		f.operation != "" && n.Operation != f.operation,
		f.ownOnly && n.Principal != f.caller.Principal:
		return true
	}
	return f.task != "" && n.TaskID != f.task && !f.subtree.contains(n.TaskID)
}

// collectedMatch returns the view of a collected effect if its step is not done, it matches the filter,
// and the caller may see it. Otherwise it returns nil.
func (f *filter) collectedMatch(s *aggregate.State, id events.EffectID, now events.Instant) *wire.Effect {
	n := s.NotDoneAt(id, now)
	if n == nil || s.NotDoneCoverage(f.caller, n) != policy.CoversAll {
		return nil
	}
	if v := s.CollectedNotDoneView(n, now); v != nil && f.selects(v) {
		return v
	}
	return nil
}

// surveyNotDone is [Queries.Survey] for the steps that are not done.
func (x *survey) surveyNotDone() (complete bool, _ error) {
	spans := x.filter.notDoneSpans("")
	if few, err := hasAtMostRows(x.rows, spans, maxSurveyedLookups); !few {
		return false, err
	}
	screen := newNotDoneScreen(x.snapshot, x.filter, x.now)
	return x.scan(spans, func(id events.EffectID, value []byte) error {
		v, excluded, err := screen.summarize(id, value)
		switch {
		case excluded || err != nil:
		case v != nil:
			x.visitIfVisible(v, true)
		case len(value) == 0:
			return x.add(id, nil)
		default:
			v = x.filter.collectedMatch(x.state, id, x.now)
			if v != nil {
				x.visit(v)
			}
		}
		return err
	})
}
