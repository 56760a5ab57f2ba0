package effects

import (
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// runOffline reads an effect's history from the log of a stopped node.
func (c *HistoryCmd) runOffline(e *cli.Env) error {
	effect := c.BuildGetRequest().EffectID
	if effect == "" {
		var err error
		if effect, err = c.findUnambiguousID(e); err != nil {
			return err
		}
	}
	attempts, records, topics := []events.EffectID{effect}, map[events.EffectID][]replay.Record{}, replay.MemoryIndex{}
	moments, damage, err := (&cli.LogSourceFlags{Target: c.Target}).FoldLogWith(e, replay.New(replay.Point{}), func(s *events.Stored) {
		topics.Add(s)
		for i := range s.Events {
			ev := &s.Events[i]
			if p, ok := ev.Data.(events.Prepared); ok && c.Effect == "" && p.Binding.Retry != nil && p.Binding.Retry.FirstEffectID == effect {
				attempts = append(attempts, ev.EffectID)
			}
			for _, id := range attempts {
				if id != "" && slices.Contains(ev.Effects(), id) {
					records[id] = append(records[id], replay.RecordOf(s, i))
				}
			}
		}
	})
	if err != nil {
		return err
	}
	if len(records) == 0 && damage == nil {
		return wire.NoSuchEffect()
	}
	end := moments[0]
	if damage == nil {
		c.stopped = &end
	}
	if err := c.printAttempts(e, attempts, func(id events.EffectID) ([]wire.History, error) {
		page := wire.History{Position: end.Position()}
		for _, r := range records[id] {
			page.Items = append(page.Items, wire.HistoryItem{Position: r.Position, Event: events.CanonicalOf(r.Event)})
		}
		new(replay.Explainer).Explain(end.State, topics.Lookup, records[id], page.Items)
		return []wire.History{page}, nil
	}); err != nil {
		return err
	}
	return e.ReportDamage(damage)
}

// findUnambiguousID is like [cli.GetUnambiguous] for a stopped node.
func (c *HistoryCmd) findUnambiguousID(e *cli.Env) (events.EffectID, error) {
	r := c.BuildGetRequest()
	if rival, ok := cli.RivalKeyRequest(r); ok {
		switch id, err := c.findEffectID(e, rival); {
		case err != nil:
			return "", err
		case id != "":
			return "", cli.NewAmbiguousStepError(r, id)
		}
	}
	return c.findEffectID(e, r)
}

// isNamedBy reports whether an event belongs to the effect with the request's intent, key or step.
func isNamedBy(r wire.GetRequest, tenant events.Tenant, ev *events.Event) bool {
	p, isPrepared := ev.Data.(events.Prepared)
	switch {
	case r.IntentSHA256 != "" && ev.IntentSHA256 == r.IntentSHA256:
		return true
	case !isPrepared:
		return false
	case r.IdempotencyKey != "" && operation.KeyIn(r.IdempotencyKey, p.Binding.IdempotencyKey):
		return true
	}
	return r.RunID != "" && ev.Tenant == tenant && ev.RunID == r.RunID && ev.CausalID == r.CausalID
}

// findEffectID scans the log for the first event that matches the effect reference, and returns
// that event's effect ID.
func (c *HistoryCmd) findEffectID(e *cli.Env, r wire.GetRequest) (id events.EffectID, err error) {
	tenant := c.Tenant()
	err = (&cli.LogSourceFlags{Target: c.Target}).Read(e, "find", func(s *events.Stored) (bool, error) {
		for i := range s.Events {
			if ev := &s.Events[i]; isNamedBy(r, tenant, ev) {
				id = ev.EffectID
				return false, nil
			}
		}
		return true, nil
	})
	var damage *eventlog.Distrust
	if err != nil && !errors.As(err, &damage) {
		return "", err
	}
	return id, nil // the caller reports any damage to the log
}
