package main

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

// maxRowsShown limits the rows or steps that a command describes one by one.
const maxRowsShown = 20

// addAmounts adds the positive amounts to sum, up to the largest valid amount.
func addAmounts(sum, amounts events.Amounts) {
	for unit, n := range amounts {
		if n > 0 {
			sum[unit] = min(sum[unit]+n, events.MaxAmount)
		}
	}
}

// describeSteps formats a number of steps and the sum of their costs.
func describeSteps(p *page, count int, sum events.Amounts) string {
	if len(sum) > 0 {
		return words.Count(count, "step", "steps") + " for " + p.Cost(sum)
	}
	return words.Count(count, "step", "steps")
}

// A stepName identifies a step and its latest attempt.
type stepName struct {
	EffectID events.EffectID
	RunID    events.RunID
	Step     string
}

// printStepNames names the first steps.
func printStepNames(p *page, steps []stepName, whereTheRestIs string) {
	for _, s := range steps[:min(len(steps), maxRowsShown)] {
		p.Row("", string(s.EffectID), strings.Trim(string(s.RunID)+"/"+s.Step, "/"))
	}
	if len(steps) > maxRowsShown {
		p.Row("", fmt.Sprintf("and %d more; %s", len(steps)-maxRowsShown, whereTheRestIs))
	}
}
