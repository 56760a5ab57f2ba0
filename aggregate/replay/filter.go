package replay

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// A Filter selects events of the log. The zero Filter selects all of them.
type Filter struct {
	Since     events.Instant // inclusive
	Until     events.Instant // exclusive
	Actor     string         // NAME or TENANT/NAME, or a stated author
	Types     []events.Type
	Operation events.OperationName
	Task      events.TaskID // does not match the task's descendants
	Tenant    events.Tenant
	Effect    events.EffectID
	Changes   bool // only the events that are not routine
}

// matches checks every condition but the task, which an event may lack.
func (f *Filter) matches(ev *events.Event) bool {
	switch {
	case ev.Time < f.Since,
		f.Until != 0 && ev.Time >= f.Until,
		len(f.Types) > 0 && !slices.Contains(f.Types, ev.Type),
		f.Operation != "" && ev.Operation != f.Operation,
		f.Tenant != "" && ev.Tenant != f.Tenant,
		f.Effect != "" && !slices.Contains(ev.Effects(), f.Effect),
		f.Changes && !isChange(ev):
		return false
	}
	return true
}

// matchesActor reports whether the event's actor, or its stated author, has the filter's name.
func (f *Filter) matchesActor(ev *events.Event) bool {
	_, name, _ := strings.Cut(string(ev.Actor), "/")
	stated := events.AttributionOf(ev.Data).By
	statedUser, _, _ := strings.Cut(stated, "@")
	return f.Actor == "" || slices.Contains([]string{name, string(ev.Actor), stated, statedUser}, f.Actor)
}

// needsFormat7 reports whether the filter asks for anything that earlier log formats do not record.
func (f *Filter) needsFormat7() bool {
	return f.Changes || f.Actor != "" || slices.Contains(f.Types, events.TypeNodeStopped) || slices.Contains(f.Types, events.TypePayloadShredded)
}

// isChange reports whether an event is not routine. A new type of event is a change unless it belongs to
// an effect.
func isChange(ev *events.Event) bool {
	switch ev.Data.(type) {
	case events.Collected, events.Archived, events.RunFinished, events.RunCancelled:
		return false
	default:
		return ev.EffectID == "" || isOperatorAction(ev)
	}
}

// isOperatorAction reports whether an operator caused an event of an effect. It needs no user list,
// because each of these events and reasons is reserved for that role.
func isOperatorAction(ev *events.Event) bool {
	if ev.Actor == events.SystemActor {
		return false
	}
	switch d := ev.Data.(type) {
	case events.Acknowledged, events.Corrected, events.Dismissed, events.StepReopened, events.ReconcileStarted, events.PayloadShredded,
		events.KeyReserved, events.KeyReleased:
		return true
	case events.ReconcileEnded:
		return d.Result != events.AttemptSuperseded // a producer's report also supersedes an attempt
	case events.Prepared:
		return d.Binding.Retry != nil && d.Binding.Retry.By == ev.Actor
	case events.Refused:
		return isOperatorReason(d.Reason)
	case events.StepEnded:
		return isOperatorReason(d.Reason)
	case events.Settled:
		return isOperatorReason(d.Reason) || isOperatorEvidence(d.Evidence)
	case events.Completed:
		return isOperatorEvidence(d.Evidence)
	case events.Contradicted:
		return isOperatorEvidence(d.Evidence)
	case events.Returned:
		return isOperatorEvidence(d.Evidence)
	case events.EvidenceDeferred:
		return isOperatorEvidence(d.Evidence)
	case events.Corroborated:
		return isOperatorEvidence(d.Evidence)
	default:
		return false
	}
}

func isOperatorReason(r events.Reason) bool {
	return r == events.ReasonRevoked || r == events.ReasonReissued || r == events.ReasonOperatorEstablished
}

// isOperatorEvidence reports whether evidence that a user caused is anything but a producer's report.
func isOperatorEvidence(e events.Evidence) bool {
	return e.Source == "operator" || e.Source == "query" || e.Source == "resubmission"
}
