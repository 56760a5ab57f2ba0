package console

import (
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A remark is a fact about an effect that its state and its amount do not convey. Every list shows
// an effect's remarks.
type remark struct {
	Text    string
	IsAlarm bool // an operator has yet to deal with it
}

func listRemarks(units words.Units, x *wire.Effect) (all []remark) {
	add := func(isAlarm bool, text string) { all = append(all, remark{escapeForDisplay(text) + ".", isAlarm}) }
	if x.LatestAttempt != "" {
		add(false, "It has a later attempt, and the step is "+underscoresToSpaces(x.Fate))
	}
	recorded := x.Outcome
	if c := x.Completion; c != nil {
		recorded = c.Outcome
		if len(c.Released) > 0 {
			add(false, units.FormatCost(c.Released)+" was released when the job ended")
		}
	}
	if r := x.Returned; r != nil && words.IsFree(r.Cost) {
		add(false, "The service returned it, without a fee")
	} else if r != nil {
		add(false, "The service returned it, and kept a fee of "+units.FormatCost(r.Cost))
	}
	if x.FromGap != nil {
		add(false, capitalize(words.FromGap(x)))
	}
	if len(x.Deferred) > 0 {
		add(true, capitalize(words.DeferredReport(x.Deferred))+", which only an operator can apply")
	}
	for _, c := range listContradictions(x) {
		add(c.IsOpen, c.Heading()+" (recorded: "+underscoresToSpaces(recorded)+"; later evidence: "+underscoresToSpaces(c.Outcome)+")")
	}
	if x.StepInDoubt && len(x.Contradicted) == 0 {
		add(false, "The step is in doubt")
	}
	if n := len(x.Corrections); n > 0 {
		last := x.Corrections[n-1]
		text := "Corrected to " + units.FormatCost(last.Cost) + " by " + string(last.By)
		if last.ReleaseKey {
			text += ", who released the " + nameKey(x)
		}
		if n > 1 {
			text += ", after " + words.Count(n-1, "earlier cost correction", "earlier cost corrections")
		}
		add(false, text)
	}
	if x.LateJob {
		add(false, "The service reported a job after the outcome was recorded, and that job has no result yet")
	}
	if x.StepEnded != nil {
		add(false, describeStepEnd(units, x))
	}
	if x.KeyReserved {
		add(false, "A revocation holds the business key, because the work may have been done by hand")
	}
	if x.Unapplied != nil {
		add(true, explainUnapplied(x.Unapplied))
	}
	if x.TokenID != "" {
		add(false, "Requested with token "+x.TokenID)
	}
	return all
}

func describeStepEnd(units words.Units, x *wire.Effect) string {
	end := x.StepEnded
	if end.Reason != events.ReasonSuperseded {
		return "The step was " + string(end.Reason) + " by " + string(end.By) + ", so it cannot be retried"
	}
	amount := ""
	if end.MaxCost != nil && !words.IsFree(*end.MaxCost) {
		amount = " to " + units.FormatCost(*end.MaxCost)
	}
	text := "Its producer sent a correction" + amount
	if x.LatestAttempt == "" {
		text += ", which has not been applied"
	}
	if end.Detail != "" {
		text += ": " + end.Detail
	}
	return text
}

// nameKey returns the name of what a correction of x releases.
func nameKey(x *wire.Effect) string {
	if x.BusinessKey == "" {
		return "step's key"
	}
	return "business key"
}

// A contradiction is contradicting evidence, with the state of its alarm.
type contradiction struct {
	events.Contradicted
	IsOpen bool
}

// listContradictions returns an effect's contradictions, oldest first.
func listContradictions(x *wire.Effect) (all []contradiction) {
	for i, c := range x.Contradicted {
		all = append(all, contradiction{c, i >= len(x.Contradicted)-x.ContradictionsOpen})
	}
	return all
}

// Heading reports whether the contradiction is open, and which values differ.
func (c contradiction) Heading() string {
	differs := " contradiction in " + strings.Replace(strings.Join(words.Differences(c.Contradicted), " and "), "provider_ref", "reference", 1)
	if c.IsOpen {
		return "Open" + differs
	}
	return "Closed" + differs
}

// explainUnapplied returns a sentence that explains a warning about unapplied evidence. The sentence
// does not end with a period.
func explainUnapplied(u *wire.Unapplied) string {
	return "Evidence could not be applied, because " + words.UnappliedCause(u.Cause)
}
