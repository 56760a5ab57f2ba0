package view

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
)

// MaxRowsShown limits the rows or steps that a command describes one by one.
const MaxRowsShown = 20

// AddAmounts adds the positive amounts to sum, up to the largest valid amount.
func AddAmounts(sum, amounts events.Amounts) {
	for unit, n := range amounts {
		if n > 0 {
			sum[unit] = min(sum[unit]+n, events.MaxAmount)
		}
	}
}

// DescribeSteps formats a number of steps and the sum of their costs.
func DescribeSteps(p *cli.Page, count int, sum events.Amounts) string {
	if len(sum) > 0 {
		return words.Count(count, "step", "steps") + " for " + p.Cost(sum)
	}
	return words.Count(count, "step", "steps")
}

// A StepName identifies a step and its latest attempt.
type StepName struct {
	EffectID events.EffectID
	RunID    events.RunID
	Step     string
}

// PrintStepNames names the first steps.
func PrintStepNames(p *cli.Page, steps []StepName, whereTheRestIs string) {
	for _, s := range steps[:min(len(steps), MaxRowsShown)] {
		p.Row("", string(s.EffectID), strings.Trim(string(s.RunID)+"/"+s.Step, "/"))
	}
	if len(steps) > MaxRowsShown {
		p.Row("", fmt.Sprintf("and %d more; %s", len(steps)-MaxRowsShown, whereTheRestIs))
	}
}
