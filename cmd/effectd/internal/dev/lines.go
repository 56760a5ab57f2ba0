package dev

import (
	"slices"

	"github.com/effectd/effectd/aggregate/words"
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
	// Warning is set for an unknown call that may still be running.
	Warning string `json:"warning,omitzero"`
}

// Processes has the stated process of each call that is underway, as far as [Processes.Lines] has seen it begin.
type Processes map[events.EffectID]*events.Process

// Lines returns at most one line for each effect in the entry.
func (running Processes) Lines(entry *events.Stored) (lines []Line) {
	for i := range entry.Events {
		ev := &entry.Events[i]
		status := statusAfter(ev)
		if status != "" || ev.Type == events.TypePermitted {
			lines = slices.DeleteFunc(lines, func(l Line) bool { return l.EffectID == ev.EffectID })
		}
		if d, isClaim := ev.Data.(events.Dispatched); isClaim && d.Process != nil {
			running[ev.EffectID] = d.Process
		}
		if status == "" {
			continue
		}
		l := Line{Time: ev.Time, Operation: ev.Operation, Key: string(ev.CausalID), Status: status, EffectID: ev.EffectID}
		if ev.RunID == wire.CallerRun(ev.Operation) {
			d, isUnknown := ev.Data.(events.Unknown)
			l.Key = wire.KeyOfStep(ev.CausalID)
			l.Warning = (&wire.Effect{MayBeRunning: isUnknown && !d.SendEnded, Process: running[ev.EffectID]}).RunningWarning()
		}
		delete(running, ev.EffectID)
		lines = append(lines, l)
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
	case events.Returned:
		return "returned by the service" + describeFee(d.Cost)
	case events.EvidenceDeferred:
		return "unknown: an operator must review a reported return"
	case events.EvidenceUnapplied:
		return "evidence not applied: " + string(d.Cause)
	case events.Corrected:
		if d.ReleaseKey {
			return "undone by an operator" + describeFee(d.Cost)
		}
		return ""
	default:
		return ""
	}
}

func describeFee(kept events.Amounts) string {
	if words.IsFree(kept) {
		return ""
	}
	return ", less a fee of " + words.Units{}.FormatCost(kept)
}
