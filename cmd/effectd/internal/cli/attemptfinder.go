package cli

import (
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// An AttemptFinder collects the events of a chosen effect, or of every attempt of a chosen step,
// while a log is read from its first entry. It selects the same effects as a node.
type AttemptFinder struct {
	Records map[events.EffectID][]replay.Record

	choice  *EffectChoice
	request wire.GetRequest
	found   []events.EffectID // oldest first
}

// NewAttemptFinder returns a finder for an effect or a step. An intent is recorded only at the
// admission, so it takes a search of its own.
func (s *LogSourceFlags) NewAttemptFinder(e *Env, c *EffectChoice) (*AttemptFinder, error) {
	f := &AttemptFinder{Records: map[events.EffectID][]replay.Record{}, choice: c, request: c.BuildGetRequest()}
	if f.request.IntentSHA256 == "" {
		return f, nil
	}
	err := s.Read(e, "find", func(entry *events.Stored) (bool, error) {
		i := slices.IndexFunc(entry.Events, func(ev events.Event) bool { return ev.IntentSHA256 == f.request.IntentSHA256 })
		if i >= 0 {
			f.request.EffectID = entry.Events[i].EffectID
		}
		return i < 0, nil
	})
	if _, isDamage := errors.AsType[*eventlog.Distrust](err); isDamage {
		return f, nil // the caller's own read reports it
	}
	return f, err
}

// Add takes the next entry.
func (f *AttemptFinder) Add(entry *events.Stored) {
	for i := range entry.Events {
		ev := &entry.Events[i]
		if ev.Type == events.TypePrepared && f.isChosen(ev) {
			f.found = append(f.found, ev.EffectID)
		}
		for _, id := range f.found {
			if concerns(ev, id) {
				r := replay.RecordOf(entry, i)
				r.Event = new(*ev) // the rest of the entry can be freed
				f.Records[id] = append(f.Records[id], r)
			}
		}
	}
}

func concerns(ev *events.Event, id events.EffectID) bool { return slices.Contains(ev.Effects(), id) }

func (f *AttemptFinder) isChosen(ev *events.Event) bool {
	p, _ := ev.Data.(events.Prepared)
	switch {
	case f.request.IdempotencyKey != "":
		return operation.KeyIn(f.request.IdempotencyKey, p.Binding.IdempotencyKey)
	case f.choice.Effect != "":
		return ev.EffectID == f.request.EffectID && (f.choice.Tenant == "" || ev.Tenant == f.choice.Tenant)
	}
	return f.choice.Matches(ev)
}

// Attempts returns the chosen effects, oldest first, given the state after the last entry.
func (f *AttemptFinder) Attempts(end replay.Moment) ([]events.EffectID, error) {
	if err := f.choice.checkUnambiguous(end); err != nil {
		return nil, err
	}
	if len(f.found) == 0 {
		return nil, f.choice.NotFound(end.State, true)
	}
	first := f.Records[f.found[0]][0].Event
	if c := end.State.Causal(first.Tenant, first.RunID, first.CausalID); c != nil && f.request.IdempotencyKey != "" {
		return []events.EffectID{end.State.KeyOwner(c)}, nil
	}
	return f.found, nil
}
