package effects

import (
	"cmp"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file shows many statements, and their results, with one row for each effect.

// maxFullStatements is the largest number of effects that one command shows in full.
const maxFullStatements = 3

// fitsTable reports whether the i-th offer is routine. A tool's arguments need several lines, and a
// possible duplicate needs the approver's full attention.
func fitsTable(all []approvalOffer, i int) bool {
	x := &all[i].effect
	return len(all) > maxFullStatements && x.Tool == "" && x.Denied == nil && x.Duplicate == nil && !slices.ContainsFunc(all[:i], all[i].sharesKey)
}

// printOfferTable shows each request in full. It then shows the other fields of [PrintStatement]: once if all
// statements agree, and otherwise for each effect.
func printOfferTable(p *cli.Page, all []approvalOffer, now time.Time) {
	decision, expiry := all[0].statement.Decision, all[0].statement.ExpiresAt
	details := make([][][2]string, len(all))
	permitMS := slices.MinFunc(all, func(a, b approvalOffer) int { return cmp.Compare(a.effect.PermitMS, b.effect.PermitMS) }).effect.PermitMS
	p.Row("EFFECT", "MAXIMUM COST", "WHAT")
	for i, o := range all {
		s, x := &o.statement, &o.effect
		x.Operation, x.Resource = s.Operation, s.Resource // as they are signed
		x.PermitMS = permitMS                             // the shortest time stands for all
		p.Row(string(s.EffectID), p.Cost(s.MaxCost), display.Request(x, costFields(p, x)))
		details[i], expiry = statementDetails(p, &o, now), min(expiry, s.ExpiresAt, x.ExpiresAt)
	}
	isCommon := func(field [2]string) bool {
		return !slices.ContainsFunc(details, func(fields [][2]string) bool { return !slices.Contains(fields, field) })
	}
	p.Line("")
	p.Field(decision, "every effect in the table")
	for _, field := range details[0] {
		if isCommon(field) {
			p.Rows = append(p.Rows, field[:])
		}
	}
	if left := lowestBudget(all); decision == policy.DecisionApprove && len(left) > 0 {
		p.Field("budget", p.Amounts(left)+" left before these effects (the lowest among their tasks)")
	}
	p.Field("first expiry", cli.FormatTime(expiry, now))
	p.Flush()
	for i, fields := range details {
		for _, field := range fields {
			if !isCommon(field) {
				p.Rows = append(p.Rows, []string{cli.Sanitize(string(all[i].statement.EffectID)), field[0], field[1]})
			}
		}
	}
}

// statementDetails returns the sanitized fields of a statement, without those that the table shows,
// summarizes or implies.
func statementDetails(p *cli.Page, o *approvalOffer, now time.Time) (fields [][2]string) {
	page := *p
	page.Out, page.Rows = io.Discard, nil
	PrintStatement(&page, &o.statement, &o.effect, now)
	// A reference has the name of a payload field, which can equal a label.
	omitted := []string{o.statement.Decision, "request", "business key", "on behalf of", "maximum cost", "budget", "expires", "effect", "binding"}
	for _, row := range page.Rows {
		isReference := slices.ContainsFunc(o.effect.References, func(r wire.Referenced) bool { return r.Field == row[0] })
		if isReference || !slices.Contains(omitted, row[0]) {
			fields = append(fields, [2]string(row))
		}
	}
	return fields
}

// lowestBudget returns the smallest remaining budget in each unit that the effects cost.
func lowestBudget(all []approvalOffer) events.Amounts {
	left := events.Amounts{}
	for _, o := range all {
		for unit, b := range o.effect.Budget {
			if lowest, isSeen := left[unit]; !isSeen || b.Before < lowest {
				left[unit] = b.Before
			}
		}
	}
	maps.DeleteFunc(left, func(unit events.Unit, n int64) bool {
		return unit == aggregate.UnitEffects && n >= int64(len(all)) && len(left) > 1
	})
	return left
}

// decisionResults shows the effects after a decision. For many effects, it collects those that need no hint.
type decisionResults struct {
	e       *cli.Env
	isTable bool
	routine []wire.Effect
}

func (r *decisionResults) show(x *wire.Effect, err error) error {
	if err != nil || !r.isTable || !needsNoHint(x) {
		return showEffect(r.e, x, err, false)
	}
	r.routine = append(r.routine, *x)
	return nil
}

func needsNoHint(x *wire.Effect) bool {
	switch {
	case x.AdmitError != nil, x.BlockedBy != nil, x.HeldBy != "", x.ContradictionsOpen > 0:
		return false
	case x.Fate == wire.FateDone, x.Fate == wire.FateAccepted:
		return x.Verdict == nil || x.Verdict.Attention == ""
	case x.State == wire.StateAdmitted, x.State == wire.StateDispatched:
		return x.Verdict.Remedy(wire.LedgerResume, false) == nil
	}
	return x.State == wire.StatePrepared || x.Reason == events.ReasonApprovalDenied
}

func (r *decisionResults) flush() {
	if len(r.routine) > 0 {
		r.e.PrintPage(func(p *cli.Page) { view.PrintEffectTable(p, r.routine, r.e.Now()) })
	}
	r.routine = nil
}
