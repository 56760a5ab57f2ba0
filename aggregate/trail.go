package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has what the log records only for an investigator. No rule depends on it, and a log
// before format 7 omits it.

// RecordStop records that an incarnation has shut down cleanly.
type RecordStop struct{ events.Dispatcher }

// RecordShred records that an operator has erased the data that these effects had outside the log.
type RecordShred struct {
	Caller
	Effects []events.EffectID
}

func (c RecordStop) decide(t *draft) *wire.Error {
	isCurrent := c.Incarnation != "" && t.s.head.Nodes[c.Node].Incarnation == c.Incarnation
	if isCurrent && t.s.Format() >= 7 {
		t.emit(systemSubject, events.NodeStopped{Node: c.Node, Writer: c.Incarnation})
	}
	return nil
}

func (c RecordShred) decide(t *draft) *wire.Error {
	if _, refusal := t.requireUser(c.Caller, events.RoleOperator); refusal != nil || t.s.Format() < 7 {
		return refusal
	}
	for _, id := range c.Effects {
		if e := t.s.Effect(id); e != nil && e.Tenant == c.Tenant {
			t.emitEffectEvent(e, c.Actor(), events.PayloadShredded{By: c.Actor(), ResponsesOnly: e.Prepared.PayloadRef == ""})
		}
	}
	return nil
}

// loggable returns a, or nothing if the log cannot store it. An attribution never blocks its change.
func (t *draft) loggable(a events.Attribution) events.Attribution {
	if t.s.Format() < 7 || !a.IsValid() {
		return events.Attribution{}
	}
	return a
}
