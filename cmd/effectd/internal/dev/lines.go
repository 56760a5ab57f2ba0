package dev

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Line reports that an effect has ended, or cannot go on without a person.
type Line struct {
	Time      events.Instant       `json:"time"`
	Operation events.OperationName `json:"operation"`
	Key       string               `json:"key"` // the step, unless a caller performs the effect
	Status    string               `json:"status"`
	EffectID  events.EffectID      `json:"effect_id"`
}

// Lines returns at most one line for each effect in the entry.
func Lines(entry *events.Stored) (lines []Line) {
	for i := range entry.Events {
		ev := &entry.Events[i]
		status := statusAfter(ev)
		if status != "" || ev.Type == events.TypePermitted {
			lines = slices.DeleteFunc(lines, func(l Line) bool { return l.EffectID == ev.EffectID })
		}
		if status == "" {
			continue
		}
		key := string(ev.CausalID)
		if ev.RunID == wire.CallerRun(ev.Operation) {
			key = wire.KeyOfStep(ev.CausalID)
		}
		lines = append(lines, Line{Time: ev.Time, Operation: ev.Operation, Key: key, Status: status, EffectID: ev.EffectID})
	}
	return lines
}

func statusAfter(ev *events.Event) string {
	switch d := ev.Data.(type) {
	case events.Prepared:
		return "waiting for approval"
	case events.AdmissionRefused:
		return "not admitted: " + d.Code
	case events.Refused:
		return "refused: " + string(d.Reason)
	case events.Unknown:
		return "unknown: " + string(d.Reason)
	case events.Settled:
		return string(d.Outcome)
	case events.Contradicted:
		return "contradicted"
	default:
		return ""
	}
}
