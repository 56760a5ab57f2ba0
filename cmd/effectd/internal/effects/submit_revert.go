package effects

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/batch"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// suggestRevert prints this command with --revert. It leaves out --yes, so that somebody sees the list first.
func (c *SubmitCmd) suggestRevert(e *cli.Env, terms wire.PrepareRequest, rows int) {
	if rows == 0 {
		return
	}
	submit := hint.New("submit", "--replace --revert")
	add := func(name, value string) {
		if value != "" {
			submit = submit.With("--%s=%s", name, value)
		}
	}
	add("from", c.From)
	add("run-id", c.RunID)
	add("step-column", c.StepColumn)
	for _, field := range slices.Sorted(maps.Keys(c.Column)) {
		add("column", field+"="+c.Column[field])
	}
	for _, field := range slices.Sorted(maps.Keys(c.Money)) {
		add("money", field+"="+c.Money[field])
	}
	add("decimal", c.Decimal)
	add("encoding", c.Encoding.String())
	submit = c.addTerms(submit, terms)
	if c.Wait != wire.WaitAdmitted {
		add("wait", c.Wait)
	}
	if c.Timeout != 0 {
		add("timeout", c.Timeout.String())
	}
	add("out", c.Out)
	e.Note("%s the values from before a correction that was not applied; if that correction was right, fix the file instead",
		words.Count(rows, "row has", "rows have"))
	e.Note("  → to list these values, and then go back to them, run: %s", submit)
}

func describeReversion(p *cli.Page, r batch.Reversion) (label, text string) {
	text = display.Fields(r.Payload)
	if len(r.MaxCost) > 0 {
		text = p.Cost(r.MaxCost) + ", with " + text
	}
	switch {
	case r.Done:
		return "taken back", "an invalid correction; nothing is sent, because the step is done: " + text
	case len(r.Corrected) > 0:
		text += "; this overrules a valid correction for " + p.Cost(r.Corrected)
	}
	return "goes back to", text
}
