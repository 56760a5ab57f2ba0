package monitor

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/base/hint"
)

// A DroppedCount holds the totals of the dropped steps, by tenant.
type DroppedCount struct {
	Totals []aggregate.DroppedSteps
	IsLate bool // the count did not finish in time, so the totals are the last known ones
}

// isUnknown reports whether the absence of dropped steps is unproven.
func (c DroppedCount) isUnknown() bool { return c.IsLate && len(c.Totals) == 0 }

// DroppedSteps counts the dropped steps that the reader may see.
func (v *View) DroppedSteps(r Reader) DroppedCount {
	if v.CountDropped == nil {
		return DroppedCount{}
	}
	return v.CountDropped(r.Caller())
}

// droppedFindings returns one warning for each tenant that has dropped steps. A reader who oversees a
// tenant learns that there are steps which they may not read, but not their number or amounts.
//
// If the policy has to be evaluated for each step, at most 2,000 are counted, and the warning says
// "at least".
func (v *View) droppedFindings(r Reader) (all []Finding) {
	count := v.DroppedSteps(r)
	if count.isUnknown() { // no alert, because the gauge is absent until a count finishes
		return []Finding{{ID: "steps_uncounted", Warning: true, Message: "the node is too busy to count the steps that are not done; run " + notDoneCommand.String()}}
	}
	for _, d := range count.Totals {
		f := Finding{Tenant: d.Tenant, Alert: "EffectdStepsDropped", Warning: true}
		list := r.command(d.Tenant, hint.New("list", "--not-done --dropped"))
		d.HasOthers = d.HasOthers && r.oversees(d.Tenant)
		switch {
		case d.Count > 0:
			f.brief, f.Listed, f.Dropped = v.describeDropped(d)+" ("+list+")", true, &d
			f.Message = v.describeDropped(d) + "; a dropped step expired or was not retried, so its action did not happen; run " + list
		case d.HasOthers:
			f.Message = "steps were dropped that you may not be allowed to read; an operator who may read them can run " + list
		default:
			continue
		}
		all = append(all, f)
	}
	return all
}

func (v *View) describeDropped(d aggregate.DroppedSteps) string {
	text := words.Count(int(d.Count), "step was", "steps were") + " dropped"
	if d.HasOthers {
		text = "at least " + text
	}
	if !words.IsFree(d.Requested) {
		text += ", for " + v.Units.FormatCost(d.Requested)
	}
	return text
}
