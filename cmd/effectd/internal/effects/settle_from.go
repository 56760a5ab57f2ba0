package effects

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/match"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// settleCounts is the result of `settle --from`.
type settleCounts struct {
	Settled int `json:"settled"`
	Already int `json:"already_settled"`
	Skipped int `json:"skipped"`
}

// skip reports a row whose effect is left as it is.
func (n *settleCounts) skip(e *cli.Env, row match.ListedReview, refusal *wire.Error) {
	n.Skipped++
	e.Show(map[string]any{"line": row.Line, "effect_id": row.ID, "error": refusal}, func(p *cli.Page) {
		p.Line(fmt.Sprintf("line %d: skipped %s: %s", row.Line, row.ID, p.AddConnectionFlags(refusal.Message)))
	})
}

// settleFrom signs one outcome for every effect of a file that has not changed since the file was
// written.
func (c *SettleCmd) settleFrom(e *cli.Env, who connect.Identity, l *client.Client) error {
	file, rows, err := match.ReadReviews(c.From, c.Encoding)
	if err != nil {
		return clierr.Hint(err, "--from reads the output of effectd list --csv, or the file that effectd match writes with --write-unknown")
	}
	if match.IsList(file) && !c.hasEvidence() {
		return clierr.Usage("a list is no evidence of an outcome", "provide the evidence with both --source and --reference")
	}
	status, err := l.Status(e.Ctx)
	if err != nil {
		return err
	}
	s := &batchSettler{e, l, who, status}
	if !c.hasEvidence() {
		c.Source, c.Reference = cmp.Or(c.Source, "list of unknown effects"), cmp.Or(c.Reference, citeFile(file))
	}
	request, err := c.buildRequest(e, s.operator())
	if err != nil {
		return err
	}
	var counts settleCounts
	if rows, err = c.reviewBatch(e, s, rows, request, &counts); err != nil {
		return err
	}
	for _, row := range rows {
		switch refusal, err := s.settle(row.Review, request, true); {
		case err != nil:
			return s.noteInterruption(counts.Settled, err)
		case refusal != nil:
			counts.skip(e, row, refusal)
		default:
			counts.Settled++
		}
	}
	e.Show(map[string]any{"counts": counts}, func(p *cli.Page) {
		p.Line(fmt.Sprintf("%d settled as %s, %d already settled, %d skipped", counts.Settled, c.Outcome, counts.Already, counts.Skipped))
	})
	if counts.Settled > 0 && request.Outcome == events.OutcomeNoEffect {
		e.Note("  → if the actions are still needed, the producer can submit the requests or their file with the same --run-id, and with --replace; a program that uses once calls again")
	}
	if counts.Skipped > 0 {
		e.Note("  → before you decide about a skipped effect, see what has happened to it: %s", hint.New("history", "EFFECT"))
		return cli.ExitRefused
	}
	return nil
}

// reviewBatch returns the rows to settle, once the operator has confirmed them. The figures that it
// shows come from the ledger, because the file may have been edited.
func (c *SettleCmd) reviewBatch(e *cli.Env, s *batchSettler, rows []match.ListedReview, r wire.SettleRequest, counts *settleCounts) (open []match.ListedReview, _ error) {
	var held, charged batchTotals
	var groups exceptionGroups
	exceptions := newExceptionReader(e, s.ledger)
	cautions := map[string][]int{} // the lines to which each applies
	for _, row := range rows {
		x, err := s.ledger.Get(e.Ctx, wire.GetRequest{EffectID: row.ID})
		if err != nil {
			e.Note("nothing was settled, because the effect in line %d cannot be read", row.Line)
			return nil, err
		}
		if x.Outcome == r.Outcome && len(x.Contradicted) == 0 && !x.Undone {
			counts.Already++
			continue
		}
		forecast := words.ForecastSettlement(&x, r.Outcome, r.Cost)
		if refusal := checkRow(&x, row.Review, r.Outcome, forecast, s.status.Time); refusal != nil {
			counts.skip(e, row, refusal)
			continue
		}
		held.add(x.MaxCost, match.SentAt(&x))
		charged.add(forecast.After, match.SentAt(&x))
		if hasGroup(&x) {
			groups.add(x.Operation, cmp.Or(exceptions.tryRead(&x), "not read"))
		}
		open = append(open, row)
		if forecast.Caution != "" {
			cautions[forecast.Caution] = append(cautions[forecast.Caution], row.Line)
		}
	}
	if len(open) == 0 {
		return nil, nil
	}
	if err := s.who.CheckCanSign(); err != nil {
		return nil, err
	}
	return open, s.confirm(c.Yes, func(p *cli.Page) {
		held.print(p, r.Outcome)
		for _, g := range groups {
			for _, part := range g.parts() {
				p.Field("exceptions", string(g.Operation)+": "+part.String())
			}
		}
		p.Field("charges", p.Cost(charged.sum))
		p.Field("evidence", display.Fields(r.Evidence))
		p.Field("ledger", string(s.status.LedgerID))
		p.Field("signed by", string(s.operator()))
		for _, caution := range slices.Sorted(maps.Keys(cautions)) {
			p.Field("WARNING", citeLines(cautions[caution])+": "+caution)
		}
		if len(groups) > 0 {
			p.Field("WARNING", "a group proves nothing: calls with the same exception can have different outcomes, so your evidence must cover each call")
		}
		if r.Outcome != events.OutcomeSucceeded && words.IsFree(charged.sum) {
			p.Field("WARNING", "these actions may then be requested again; an error, or a missing row on a statement, does not prove that one did not happen")
		}
	})
}

// checkRow returns the reason why a batch must not settle x, or nil.
func checkRow(x *wire.Effect, review match.Review, outcome events.Outcome, f words.Forecast, now events.Instant) *wire.Error {
	freesKey := outcome == events.OutcomeNoEffect || outcome == events.OutcomeFailed && words.IsFree(f.After)
	switch {
	case review.Position.IsZero():
		return wire.NewError(wire.IllegalTransition, "the effect was not unknown when the file was written")
	case words.Setback(x) != "", len(x.Deferred) > 0 && outcome != events.OutcomeSucceeded:
		return wire.NewError(wire.IllegalTransition, cmp.Or(words.Setback(x), words.DeferredReport(x.Deferred))+", so review the effect alone: effectd get "+string(x.EffectID))
	case !isAsReviewed(x, review):
		return wire.StaleReview()
	case freesKey && x.DescribeRunning() != "":
		return wire.NewError(wire.IllegalTransition, x.RunningWarning()+"; then settle it by its ID")
	}
	for _, a := range x.Attempts {
		if a.Method == events.MethodResubmitSameKey && !a.Unanswered && a.Deadline > now && outcome != events.OutcomeSucceeded {
			return wire.NewError(wire.IllegalTransition, "the effect was resubmitted, and that request can act until "+display.Time(a.Deadline)+
				", so no evidence covers it yet; check again after that time")
		}
	}
	return nil
}

func citeLines(lines []int) string {
	if len(lines) == 1 {
		return citeLine(lines[0])
	}
	return fmt.Sprintf("%s and %d more", citeLine(lines[0]), len(lines)-1)
}
