package effects

import (
	"cmp"
	"fmt"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/match"
	"github.com/effectd/effectd/events"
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
		p.Line(fmt.Sprintf("line %d: skipped %s: %s", row.Line, row.ID, refusal.Message))
	})
}

// settleFrom signs one outcome for every effect of a file that has not changed since the file was
// written.
func (c *SettleCmd) settleFrom(e *cli.Env, who connect.Identity, l *client.Client) error {
	file, rows, err := match.ReadReviews(c.From)
	if err != nil {
		return clierr.Hint(err, "--from reads the file that effectd match writes with --write-unknown")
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
	if counts.Settled > 0 && request.Outcome == events.OutcomeNoEffect && status.Format >= 6 {
		e.Note("  → if the actions are still needed, the producer can submit the requests or their file with the same --run-id, and with --replace; a program that uses once calls again")
	}
	if counts.Skipped > 0 {
		e.Note("  → before you decide about a skipped effect, see what has happened to it: effectd history EFFECT")
		return cli.ExitRefused
	}
	return nil
}

// reviewBatch returns the rows to settle, once the operator has confirmed them. The figures that it
// shows come from the ledger, because the file may have been edited.
func (c *SettleCmd) reviewBatch(e *cli.Env, s *batchSettler, rows []match.ListedReview, r wire.SettleRequest, counts *settleCounts) (open []match.ListedReview, _ error) {
	var held, charged batchTotals
	var cautions []string
	for _, row := range rows {
		x, err := s.ledger.Get(e.Ctx, wire.GetRequest{EffectID: row.ID})
		if err != nil {
			e.Note("nothing was settled, because the effect in line %d cannot be read", row.Line)
			return nil, err
		}
		if x.Outcome == r.Outcome && len(x.Contradicted) == 0 {
			counts.Already++
			continue
		}
		if !isAsReviewed(&x, row.Review) {
			counts.skip(e, row, wire.StaleReview())
			continue
		}
		forecast := words.ForecastSettlement(&x, r.Outcome, r.Cost)
		held.add(x.MaxCost, match.SentAt(&x))
		charged.add(forecast.After, match.SentAt(&x))
		if open = append(open, row); forecast.Caution != "" {
			cautions = append(cautions, citeLine(row.Line)+": "+forecast.Caution)
		}
	}
	if len(open) == 0 {
		return nil, nil
	}
	if r.Outcome != events.OutcomeSucceeded && words.IsFree(charged.sum) {
		cautions = append(cautions, "these actions may then be requested again; a missing row on a statement does not prove that one did not happen")
	}
	return open, s.confirm(c.Yes, func(p *cli.Page) {
		held.print(p, r.Outcome)
		p.Field("charges", p.Cost(charged.sum))
		p.Field("evidence", display.Fields(r.Evidence))
		p.Field("ledger", string(s.status.LedgerID))
		p.Field("signed by", string(s.operator()))
		for _, caution := range cautions {
			p.Field("WARNING", caution)
		}
	})
}
