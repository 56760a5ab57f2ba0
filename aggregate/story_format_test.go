package aggregate_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// formatDecision prints a decision's events, one per line, followed by the reply.
func (s *scenarioRunner) formatDecision(d aggregate.Decision) string {
	if name := s.nameArg(); d.EffectID != "" && s.names[name] == "" {
		s.names[name] = d.EffectID
	}
	var b strings.Builder
	for i := range d.Events {
		fmt.Fprintf(&b, "%s\n", strings.TrimSpace(string(d.Events[i].Type)+" "+s.effectName(d.Events[i].EffectID)+describeEvent(&d.Events[i])))
		if c, ok := d.Events[i].Data.(events.Collected); ok {
			for _, id := range c.Effects {
				fmt.Fprintf(&b, "  %s\n", s.effectName(id))
			}
		}
	}
	switch {
	case d.Refusal != nil && d.Refusal.Field != "":
		fmt.Fprintf(&b, "! %s (%s): %s\n", d.Refusal.Code, d.Refusal.Field, d.Refusal.Message)
	case d.Refusal != nil:
		fmt.Fprintf(&b, "! %s: %s\n", d.Refusal.Code, d.Refusal.Message)
	case d.Repeat:
		b.WriteString("= known\n")
	case len(d.Events) == 0:
		b.WriteString(". nothing\n")
	}
	return b.String()
}

// effectName returns the name by which the test script refers to an effect.
func (s *scenarioRunner) effectName(id events.EffectID) string {
	for name, known := range s.names {
		if known == id {
			return name
		}
	}
	return string(id)
}

func describeEvent(ev *events.Event) string {
	switch d := ev.Data.(type) {
	case events.TaskOpened:
		return fmt.Sprintf("%s parent=%q %s exposure=%s holders=%v until=%s", ev.TaskID, d.Parent, formatAmounts(d.Budgets), formatAmounts(d.Exposure), d.Holders, formatSinceStart(d.ExpiresAt))
	case events.Prepared:
		return fmt.Sprintf(": %s/%d %s max=%s until=%s then=%s", d.Binding.Operation, d.Binding.OperationVersion, d.Binding.Resource, formatAmounts(d.Binding.MaxCost), formatSinceStart(d.Binding.ExpiresAt), d.OnPermit)
	case events.Permitted:
		return fmt.Sprintf(": by %s %s until=%s", d.Permit.Authorization.Kind, d.Permit.Authorization.Approver, formatSinceStart(d.Permit.ExpiresAt))
	case events.Refused:
		return fmt.Sprintf(": %s %s", d.Reason, d.By)
	case events.Admitted:
		var lines []string
		for _, l := range d.Reservation {
			lines = append(lines, fmt.Sprintf("%s:%d %s", l.TaskID, l.Amount, l.Unit))
		}
		return ": " + strings.Join(lines, ", ")
	case events.Dispatched:
		if d.IdempotencyUntil == 0 {
			return fmt.Sprintf(": %dms", d.DeadlineMS)
		}
		return fmt.Sprintf(": %dms key until=%s", d.DeadlineMS, formatSinceStart(d.IdempotencyUntil))
	case events.Settled:
		return fmt.Sprintf(": %s (%s) cost=%s%s", d.Outcome, d.Reason, formatAmounts(d.Cost), formatFlags(d.Overrun, d.CostInvalid, d.Late, d.AuditIncomplete))
	case events.Unknown:
		return fmt.Sprintf(": %s send_ended=%v", d.Reason, d.SendEnded)
	case events.ReconcileStarted:
		return fmt.Sprintf(": %s until=%s", d.Method, formatSinceStart(d.Deadline))
	case events.ReconcileEnded:
		if d.Unanswered {
			return fmt.Sprintf(": %s, not answered", d.Result)
		}
		return fmt.Sprintf(": %s", d.Result)
	case events.AdmissionRefused:
		return fmt.Sprintf(": %s %s", d.Code, d.Field)
	case events.Completed:
		return fmt.Sprintf(": %s (%s) further=%s", d.Outcome, d.Reason, formatAmounts(d.Cost))
	case events.Spooled:
		return fmt.Sprintf(": %s", d.Outcome)
	case events.Contradicted:
		return fmt.Sprintf(": %s extra=%s", d.Outcome, formatAmounts(d.Cost))
	case events.RunFinished:
		return fmt.Sprintf("%s: %s", ev.RunID, d.Outcome)
	case events.PolicyChanged:
		return fmt.Sprintf("revision=%d", d.Revision)
	case events.AccessChanged:
		return fmt.Sprintf("revision=%d", d.Revision)
	case events.OperationRegistered:
		return fmt.Sprintf("%s/%d", ev.Operation, d.Version)
	case events.OperationRetired:
		return fmt.Sprintf("%s/%d", ev.Operation, d.Version)
	case events.TaskClosed:
		return string(ev.TaskID)
	case events.RunCancelled:
		return string(ev.RunID)
	}
	return ""
}

func formatFlags(overrun events.Amounts, invalid, late, incomplete bool) string {
	out := ""
	if len(overrun) > 0 {
		out += " overrun=" + formatAmounts(overrun)
	}
	if invalid {
		out += " cost_invalid"
	}
	if late {
		out += " late"
	}
	if incomplete {
		out += " audit_incomplete"
	}
	return out
}

func formatAmounts(a events.Amounts) string {
	var parts []string
	for _, u := range slices.Sorted(maps.Keys(a)) {
		parts = append(parts, fmt.Sprintf("%d %s", a[u], u))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// showEffect formats the current state of an effect for the test output.
func (s *scenarioRunner) showEffect() string {
	e := s.State.Effect(s.effectID())
	if e == nil {
		c := s.State.CausalOf(s.effectID())
		if c == nil {
			return "no effect"
		}
		v := s.State.CollectedView(c)
		return fmt.Sprintf("collected: state=%s outcome=%s", v.State, v.Outcome)
	}
	v := s.State.View(e, s.At)
	out := fmt.Sprintf("state=%s permit=%s", v.State, v.Permit.State)
	for _, p := range [][2]string{{"outcome", string(v.Outcome)}, {"reason", string(v.Reason)}} {
		if p[1] != "" {
			out += " " + p[0] + "=" + p[1]
		}
	}
	if v.AdmitError != nil {
		out += " admit_error=" + string(v.AdmitError.Code)
	}
	if v.Cost != nil {
		out += " cost=" + formatAmounts(v.Cost)
	}
	out += formatFlags(v.Overrun, v.CostInvalid, v.Late, v.AuditIncomplete)
	if v.Unknown != nil {
		out += fmt.Sprintf(" unknown=%s since=%s", v.Unknown.Reason, formatSinceStart(v.Unknown.Since))
	}
	for _, a := range v.Attempts {
		out += fmt.Sprintf(" attempt=%s:%s", a.Method, a.Result)
		if a.Unanswered {
			out += ":unanswered"
		}
	}
	if c := v.Completion; c != nil {
		out += fmt.Sprintf(" completion=%s further=%s", c.Outcome, formatAmounts(c.Cost))
	}
	if v.Acknowledged != nil {
		out += " acknowledged"
	}
	for _, c := range v.Contradicted {
		out += fmt.Sprintf(" contradicted=%s", c.Outcome)
	}
	return out
}

// showTask prints the budgets of a task.
func (s *scenarioRunner) showTask() string {
	t := s.State.Task("main", events.TaskID(s.nameArg()))
	if t == nil {
		return "no task"
	}
	v := s.State.TaskView(t)
	var b strings.Builder
	if v.Closed != nil {
		b.WriteString("closed\n")
	}
	for _, u := range slices.Sorted(maps.Keys(v.Budgets)) {
		a := v.Budgets[u]
		if a == (wire.Budget{Max: a.Max, Available: a.Max}) && s.nameArg() == "t" {
			continue // skip budgets that have not been used
		}
		fmt.Fprintf(&b, "%s: max=%d reserved=%d (unknown %d) spent=%d available=%d\n", u, a.Max, a.Reserved, a.Unknown, a.Spent, a.Available)
	}
	return b.String()
}

func (s *scenarioRunner) showRun() string {
	r := s.State.Run("main", events.RunID(s.nameArg()))
	if r == nil {
		return "no run"
	}
	v := s.State.RunView(r, s.At)
	out := fmt.Sprintf("of %s outcome=%q cancelled=%v", v.Principal, v.Outcome, v.Cancelled)
	for _, state := range wire.States() {
		if n := v.Effects[state]; n > 0 {
			out += fmt.Sprintf(" %s=%d", state, n)
		}
	}
	for _, o := range slices.Sorted(maps.Keys(v.Outcomes)) {
		out += fmt.Sprintf(" %s=%d", o, v.Outcomes[o])
	}
	if v.Accepted > 0 {
		out += fmt.Sprintf(" accepted=%d", v.Accepted)
	}
	if v.AuditIncomplete > 0 {
		out += fmt.Sprintf(" audit_incomplete=%d", v.AuditIncomplete)
	}
	for _, o := range slices.Sorted(maps.Keys(v.Completions)) {
		out += fmt.Sprintf(" completion:%s=%d", o, v.Completions[o])
	}
	return out
}
