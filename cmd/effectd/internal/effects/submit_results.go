package effects

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/batch"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

func printRowSummary(p *cli.Page, s batch.Summary) {
	remark := func(label string, line int, step, text string) {
		p.Field(label, fmt.Sprintf("line %d, step %q: %s", line, step, p.AddConnectionFlags(text)))
	}
	for _, c := range s.Changed {
		switch {
		case len(c.New) == 0:
			remark("changed", c.Line, c.Step, "other values")
		case maps.Equal(c.Old, c.New):
			remark("changed", c.Line, c.Step, "other values, still "+p.Cost(c.New))
		default:
			remark("changed", c.Line, c.Step, p.Cost(c.Old)+" → "+p.Cost(c.New))
		}
	}
	for _, r := range s.Reverted {
		label, text := describeReversion(p, r)
		p.Field(label, fmt.Sprintf("line %d, step %q: %s", r.Line, r.Step, text))
	}
	for _, r := range s.Skipped {
		remark("not replaced", r.Line, r.Step, r.Message)
	}
	for _, r := range s.Faults {
		remark("will be refused", r.Line, r.Step, r.Message)
	}
	printMissingSteps(p, s)
	for _, r := range s.Repeated {
		remark("ONCE MORE", r.Line, r.Step, r.Message)
	}
	for _, r := range s.Repaid {
		remark("sent again", r.Line, r.Step, r.Message)
	}
	for _, r := range s.DoneRows {
		remark("already done", r.Line, r.Step, r.Message)
	}
	if more := s.Done - len(s.DoneRows); more > 0 {
		p.Field("already done", fmt.Sprintf("and %d more, which --out FILE marks as existing", more))
	}
	if s.Done > 0 {
		p.Field("note", "these rows are not sent again; if one is a recurring payment, add its period to its name, such as the month")
	}
	p.Field("rows", fmt.Sprintf("%d: %d new, %d existing", s.Rows, s.New, s.Existing))
	if s.Resumed > 0 {
		p.Field("resumed", fmt.Sprintf("%d of the existing rows may be sent, after any approval that they need", s.Resumed))
	}
	p.Field("total to send", p.Cost(s.Total))
	p.Field("free budget", p.Amounts(s.Free))
	p.Field("amounts", strings.Join(s.Readings, "; "))
	p.Field("text", s.Sample)
	p.Field("unused columns", strings.Join(s.Unused, ", "))
	for _, warning := range s.Warnings {
		p.Message("warning", warning)
	}
}

func printMissingSteps(p *cli.Page, s batch.Summary) {
	for _, m := range s.Missing[:min(len(s.Missing), view.MaxRowsShown)] {
		p.Field("not in the file", fmt.Sprintf("step %q: %s", m.Step, p.AddConnectionFlags(m.Message)))
	}
	if more := len(s.Missing) - view.MaxRowsShown; more > 0 {
		p.Field("not in the file", fmt.Sprintf("and %d more, which --dry-run --json lists", more))
	}
	if len(s.Missing) > 0 && s.New > 0 {
		p.Field("warning", "a renamed row is a new step, so it is paid twice unless its old step is withdrawn in time")
	}
}

func showRowResults(e *cli.Env, plan *batch.Plan, t batch.Tally) {
	if e.JSON {
		for r := range plan.Results {
			e.PrintJSON(r)
		}
	}
	e.Show(t, func(p *cli.Page) {
		printNotableRows(p, plan)
		p.Line("")
		p.Row("ADVICE", "ROWS", "SUM", "NEXT")
		for _, advice := range slices.Sorted(maps.Keys(t.Counts)) {
			p.Row(string(advice), strconv.Itoa(t.Counts[advice]), p.Cost(t.Sums[advice]), p.AddConnectionFlags(strings.Join(t.Next[advice], "; for other rows: ")))
		}
	})
	if t.Counts[wire.AdviceNewStep] > 0 {
		e.Note("  → to see why a step was not done, run: %s", hint.New("get", "--run-id RUN --step STEP"))
	}
	if t.NeedApproval > 0 {
		e.Note("%s waiting for approval; an approver can run: %s", words.Count(t.NeedApproval, "row is", "rows are"), hint.New("pending", ""))
	}
}

// printNotableRows describes the first rows that need attention, and counts the remarks on the others.
func printNotableRows(p *cli.Page, plan *batch.Plan) {
	n, remarks := 0, map[string]int{}
	for r := range plan.Results {
		switch {
		case r.Advice == batch.NotSubmitted, r.Advice == batch.NoReply:
		case r.NeedsAttention():
			n++
			if n <= view.MaxRowsShown {
				cause := cmp.Or(r.Reason, string(r.Outcome), string(r.State), "existing")
				if r.Undone {
					cause = string(wire.FateUndone)
				}
				message := p.AddConnectionFlags(p.AllUnits().Refusal("", r.Message, r.Shortfall))
				p.Line(strings.TrimSuffix(fmt.Sprintf("line %d, step %q: %s (%s): %s", r.Line, r.Step, r.Advice, cause, message), ": "))
			}
		case r.Message != "":
			remarks[r.Message]++
		}
	}
	if n > view.MaxRowsShown {
		p.Line(fmt.Sprintf("and %d more; --out FILE lists every row", n-view.MaxRowsShown))
	}
	for _, remark := range slices.Sorted(maps.Keys(remarks)) {
		p.Line(words.Count(remarks[remark], "row", "rows") + ": " + p.AddConnectionFlags(remark))
	}
}
