package effects

import (
	"cmp"
	"strconv"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// printLaterEvidence shows an effect's return, its contradictions, its corrections, and any evidence that could
// not be applied.
func printLaterEvidence(p *cli.Page, x *wire.Effect, now time.Time) {
	if r := x.Returned; r != nil {
		p.Field("returned", "reported by the service, "+p.AllUnits().Return(r)+", "+cli.FormatTime(r.At, now))
	}
	printDeferred(p, x)
	for i := range x.Contradicted {
		status := "closed: "
		if i >= len(x.Contradicted)-x.ContradictionsOpen {
			status = "OPEN: "
		}
		p.Field("contradicted", status+describeContradiction(p, &x.Contradicted[i]))
	}
	for _, c := range x.Corrections {
		text := "cost " + p.Cost(c.Cost)
		if c.JobFinished {
			text += ", job finished"
		}
		if c.ReleaseKey && x.BusinessKey != "" {
			text += ", business key released"
		} else if c.ReleaseKey && x.Undone {
			text += ", key released"
		}
		p.Field("cost correction "+strconv.Itoa(c.Number), text+"; "+words.Evidence(&c.Evidence)+", "+cli.FormatTime(c.At, now))
	}
	if x.LateJob {
		p.Field("job", "reported after the settlement, and has no result yet")
	}
	if u := x.Unapplied; u != nil {
		p.Field("not applied", "later evidence, because "+words.UnappliedCause(u.Cause)+", "+cli.FormatTime(u.Since, now))
	}
}

// printDeferred shows the evidence that waits for an operator to settle x.
func printDeferred(p *cli.Page, x *wire.Effect) {
	for i := range x.Deferred {
		p.Field("deferred", p.AllUnits().Deferred(&x.Deferred[i]))
	}
}

func describeContradiction(p *cli.Page, c *events.Contradicted) string {
	text := words.Contradiction(c)
	if len(c.StatedCost) > 0 {
		text += "; stated cost " + p.Amounts(c.StatedCost)
	}
	return text + "; " + words.Evidence(&c.Evidence)
}

// printAlarmHints explains the effect's open alarms. The remedies that close them must follow.
func printAlarmHints(e *cli.Env, x *wire.Effect) {
	switch {
	case e.JSON:
	case x.ContradictionsOpen > 0:
		e.Note("  → later evidence contradicts this effect; an operator must check the service's records; then effectd correct " +
			"changes the cost, and effectd acknowledge keeps it")
		e.Note("  → "+onlyIfReturned, suggestReturn(x.EffectID))
		if same := cmp.Or(x.BusinessKey, x.Resource); same != "" {
			e.Note("  → another step may have performed the same action; to check, run: %s", hint.New("list", "--search %s", same))
		}
	case len(x.Deferred) > 0:
		e.Note("  → %s that could not be applied, so only an operator can record the outcome", words.DeferredReport(x.Deferred))
	case x.Unapplied != nil && x.Unapplied.Cause == events.UnappliedNoReturnRule && !x.Undone && !x.Collected:
		e.Note("  → the action may have come back; an operator must check the service's records, record any return, and then acknowledge the warning")
		e.Note("  → "+onlyIfReturned, suggestReturn(x.EffectID))
	case x.Unapplied != nil:
		e.Note("  → the recorded outcome may be wrong; an operator must check the service's records, and then acknowledge the warning")
	case x.LateJob:
		e.Note("  → the job can still perform the action; if its result does not arrive, an operator can check that it has finished, "+
			"and record that: %s", hint.New("correct", "%s --job-finished --source TEXT --reference TEXT", x.EffectID))
	}
}

// printCurrentCost follows a view of an effect's past, such as its receipt, with its current cost and
// alarms. It prints nothing unless something was recorded after the settlement.
func printCurrentCost(e *cli.Env, id events.EffectID) {
	if e.JSON || e.Ledger == nil {
		return
	}
	x, err := e.Ledger.Get(e.Ctx, wire.GetRequest{EffectID: id})
	if err != nil {
		return // the view itself is complete, so a failed lookup does not fail the command
	}
	printLaterState(e, &x)
	if hasLaterEvidence(&x) {
		printAlarmHints(e, &x)
		e.PrintRemedies(&x)
	}
}

func hasLaterEvidence(x *wire.Effect) bool {
	return len(x.Contradicted)+len(x.Corrections)+len(x.Deferred) > 0 || x.Completion != nil || x.Unapplied != nil || x.Returned != nil
}

// printLaterState is [printCurrentCost] without the hints.
func printLaterState(e *cli.Env, x *wire.Effect) {
	if !hasLaterEvidence(x) {
		return
	}
	e.PrintPage(func(p *cli.Page) {
		p.Line("")
		p.Field("state now", words.State(x))
		p.Field("cost now", p.Amounts(words.Charged(x)))
		printLaterEvidence(p, x, e.Now())
	})
}
