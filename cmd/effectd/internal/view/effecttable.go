package view

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// PrintEffectTable shows a page of effects as a table, with a column for each of the named exposed fields.
func PrintEffectTable(p *cli.Page, items []wire.Effect, now time.Time, fields ...string) {
	if len(items) == 0 {
		p.Line("no effects")
		return
	}
	columns := []string{"EFFECT", "STATE", "OPERATION", "RESOURCE", "TASK", "STEP", "COST", "AGE"}
	if slices.ContainsFunc(items, func(x wire.Effect) bool { return x.TokenID != "" }) {
		columns = append(columns, "TOKEN")
	}
	beforeKey := len(columns)
	if slices.ContainsFunc(items, func(x wire.Effect) bool { return x.BusinessKey != "" }) {
		columns = append(columns, "KEY")
	}
	beforeCall := len(columns)
	if slices.ContainsFunc(items, func(x wire.Effect) bool { return x.Directory != "" }) {
		columns = append(columns, "DIRECTORY")
	}
	if slices.ContainsFunc(items, func(x wire.Effect) bool { return x.Directory != "" && x.ShortArguments != "" }) {
		columns = append(columns, "ARGUMENTS")
	}
	p.Row(columns...)
	for i := range items {
		x := &items[i]
		cost := words.Charged(x)
		if !x.State.Terminal() {
			cost = x.MaxCost
		}
		operation := ""
		if x.Operation != "" {
			operation = string(x.Operation) + " v" + strconv.FormatInt(x.Version, 10)
		}
		state := words.State(withFinalOutcome(x))
		if x.State == wire.StateSettled && x.Reason == events.ReasonExpired {
			state += ", expired"
		}
		switch {
		case x.LatestAttempt != "":
			state += MarkEarlierAttempt(x)
		case x.Dismissed != nil:
			state += ", dismissed"
		}
		if x.Collected {
			state += ", collected"
		}
		cells := []string{string(x.EffectID), state, operation, x.Resource, string(x.TaskID), string(x.CausalID), p.Amounts(cost), FormatAge(x.CreatedAt, now), x.TokenID}
		cells = append(cells[:beforeKey], x.BusinessKey)
		cells = append(cells[:beforeCall], x.Directory, cli.TruncateTo(x.ShortArguments, 120))
		p.Row(cells[:len(columns)]...)
	}
	AddFieldColumns(p, items, fields)
	if !p.Fits() {
		moveStepsBelowIDs(p.Rows[len(p.Rows)-len(items)-1:], slices.Index(columns, "STEP"))
	}
}

// moveStepsBelowIDs saves a narrow terminal a column. The first cell wraps between the ID and the step.
func moveStepsBelowIDs(rows [][]string, step int) {
	for i, cells := range rows {
		cells[0] += " (" + cells[step] + ")"
		rows[i] = slices.Delete(cells, step, step+1)
	}
}

// AddFieldColumns extends the page's table, which must end with a heading and a row for each item.
func AddFieldColumns(p *cli.Page, items []wire.Effect, names []string) {
	rows := p.Rows[len(p.Rows)-len(items)-1:]
	for _, name := range names {
		rows[0] = append(rows[0], cli.Sanitize(strings.ToUpper(name)))
		for i := range items {
			rows[i+1] = append(rows[i+1], cli.Sanitize(cli.TruncateTo(wire.FieldText(items[i].Fields[name]), 120)))
		}
	}
}

// MarkEarlierAttempt returns the suffix for the row of an attempt that has a later one, and otherwise "".
func MarkEarlierAttempt(x *wire.Effect) string {
	mark := ", retried"
	switch {
	case x.LatestAttempt == "":
		return ""
	case x.ReplacedBy != "":
		mark = ", replaced"
	}
	return mark + " (step " + strings.ReplaceAll(string(x.Fate), "_", " ") + ")"
}

// FormatAge formats the time elapsed since the given instant for display in a table.
func FormatAge(at events.Instant, now time.Time) string {
	if at.IsZero() {
		return ""
	}
	return words.Duration(max(0, now.Sub(at.Time())))
}

// DescribeHold describes why an admitted effect is waiting. It returns "" if the effect is not
// waiting.
func DescribeHold(by wire.HeldBy, until events.Instant, detail string, now time.Time) string {
	if by == "" {
		return ""
	}
	text := string(by)
	if detail != "" {
		text += " (" + detail + ")"
	}
	if !until.IsZero() {
		text += ", next attempt in " + words.Duration(max(0, until.Time().Sub(now)))
	}
	return text + "; " + words.Hold(by)
}

// withFinalOutcome returns x, or a copy that shows a completed job as settled with its final outcome.
func withFinalOutcome(x *wire.Effect) *wire.Effect {
	if x.Completion == nil {
		return x
	}
	shown := *x
	shown.Outcome, shown.Means, shown.Completion = x.FinalOutcome(), events.MeansCompleted, nil
	return &shown
}
