package wrap

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// Leftovers lists the writes and the rules that do not follow a server to `effectd guard`.
type Leftovers struct {
	Unknown  []Call   `json:"unknown,omitempty"`  // may have been performed
	Waiting  []Call   `json:"waiting,omitempty"`  // can still be sent, by a node of an earlier version
	Canceled []Call   `json:"canceled,omitempty"` // were waiting, and will never be sent
	Rules    []string `json:"rules,omitempty"`
}

// A Call is a write of a wrapped tool.
type Call struct {
	EffectID  events.EffectID      `json:"effect_id"`
	Operation events.OperationName `json:"operation"`
	Tool      string               `json:"tool"` // SERVER/TOOL
	Step      events.CausalID      `json:"step"`
}

// ReadLeftovers replays the log, which it can read with or without a running node.
func (r Records) ReadLeftovers(ctx context.Context, h *home.Home, now events.Instant) (l Leftovers, err error) {
	retired, err := h.Retired()
	if err != nil {
		return l, err
	}
	scratch := projector.NewScratch(func() (projector.Directory, error) { return home.NewScratch() })
	defer func() { _ = scratch.Close() }() // a later command removes an abandoned copy
	fold := replay.New(replay.Point{})
	fold.Relieve = scratch.Relieve
	var ids []events.EffectID
	err = logsource.ReadDirectory(ctx, h.Dir(), func(entry events.Stored) error {
		for _, ev := range entry.Events {
			if ev.Type == events.TypePrepared {
				ids = append(ids, ev.EffectID)
			}
		}
		return fold.Entry(&entry)
	})
	if err != nil {
		return l, err
	}
	s := fold.Cut()[0].State
	for _, id := range ids {
		if e := s.Effect(id); e != nil && r.isWrite(s, e) {
			l.addCall(e.State, s.View(e, max(now, fold.Cut()[0].Time)), retired)
		}
	}
	l.Rules = r.listRules(s, retired)
	return l, s.Unread()
}

func (r Records) isWrite(s *aggregate.State, e *aggregate.Effect) bool {
	o := s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
	return o != nil && !o.Contract.ReadOnly && r.hasOperation(o.Contract)
}

func (r Records) hasOperation(c *operation.Contract) bool {
	for _, record := range r.all {
		for _, s := range record.Servers {
			if c.Wrapped != nil && c.Wrapped.Server == s.Key {
				return true
			}
		}
	}
	return false
}

// addCall adds a call unless it had ended before the upgrade. Unlike an owner's retirements, those
// of the upgrade are not in `retired`.
func (l *Leftovers) addCall(logged wire.State, x *wire.Effect, retired []home.Retired) {
	call := Call{x.EffectID, x.Operation, x.Tool, x.CausalID}
	switch {
	case logged == wire.StateUnknown, logged == wire.StateDispatched:
		l.Unknown = append(l.Unknown, call)
	case !x.State.Terminal():
		l.Waiting = append(l.Waiting, call)
	case !logged.Terminal(), x.Reason == events.ReasonOperationRetired && !slices.Contains(retired, home.Retired{Operation: x.Operation, Version: x.Version}):
		l.Canceled = append(l.Canceled, call)
	}
}
