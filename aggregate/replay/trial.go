package replay

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Trial is a dry run of a different policy against a log. Each effect is evaluated against the
// state at the time it was prepared.
type Trial struct {
	Fold  *Fold
	part  Part
	other *policy.Policy
	found wire.Retrial
}

// Try returns a [Trial] that evaluates a different policy on a log's effects, up to the given
// point.
func Try(other *policy.Policy, until Point, part Part) *Trial {
	t := &Trial{Fold: New(until), part: part, other: other}
	t.Fold.onEvent = t.onEvent
	return t
}

func (t *Trial) onEvent(s *aggregate.State, ev *events.Event) {
	e := s.Effect(ev.EffectID)
	if ev.Type != events.TypePrepared || e == nil || !t.part.includesEffect(s, e) {
		return
	}
	t.found.Judged++
	logged, other, failed := s.JudgeBy(e, t.other)
	for _, f := range failed {
		if !slices.Contains(t.found.Errors, f) {
			t.found.Errors = append(t.found.Errors, f)
		}
	}
	if logged.Decision == other.Decision && aggregate.QuorumWords(logged.Quorums) == aggregate.QuorumWords(other.Quorums) {
		return
	}
	_, _, revision := s.Policy()
	t.found.Otherwise = append(t.found.Otherwise, wire.Otherwise{Position: e.Position, Logged: logged, Revision: revision, Other: other,
		Effect: s.View(e, ev.Time)})
}

// Result returns the trial's findings, showing each effect as of the given moment.
func (t *Trial) Result(end Moment) *wire.Retrial {
	t.found.Position, t.found.Time = end.Position(), end.Time
	for i := range t.found.Otherwise {
		o := &t.found.Otherwise[i]
		o.Effect, _ = end.Named(o.Effect.Tenant, o.Effect.RunID, o.Effect.CausalID)
	}
	return &t.found
}
