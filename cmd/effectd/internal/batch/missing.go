package batch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/events/wire"
)

// This file names the run's steps that the file lacks (invariant B7).

// A MissingStep is a step of the run that no row names.
type MissingStep struct {
	Step    string `json:"step"`
	Message string `json:"message"`
}

// noteMissing keeps the latest attempt of such a step. Without Replace, a file does not revise the
// run, so only the steps that are underway count.
func (c *comparison) noteMissing(a *attempt) {
	switch known := c.missing[a.step]; {
	case a.hasLaterAttempt, known != nil && known.number > a.number:
	case a.fate == wire.FateStopped && !a.isReissuable, !c.options.Replace && !a.isUnderway():
		delete(c.missing, a.step)
	default:
		c.missing[a.step] = a
	}
}

// nameMissingSteps begins with the steps that a new row is most likely to repeat.
func (c *comparison) nameMissingSteps() {
	if len(c.missing) == 0 {
		return
	}
	newByCost := map[string]*row{}
	for _, r := range slices.Backward(c.rows) {
		if r.found == nil {
			newByCost[fmt.Sprint(r.cost)] = r
		}
	}
	var alike, open, others []MissingStep
	newestFirst := func(a, b *attempt) int {
		return cmp.Or(cmp.Compare(b.createdAt, a.createdAt), cmp.Compare(a.step, b.step))
	}
	for _, a := range slices.SortedFunc(maps.Values(c.missing), newestFirst) {
		switch twin := newByCost[fmt.Sprint(a.cost)]; {
		case twin != nil && len(a.cost) > 0:
			alike = append(alike, c.describeMissing(a, fmt.Sprintf(", like the new step %q on line %d", twin.step, twin.line)))
		case !c.options.Replace:
		case a.isUnderway():
			open = append(open, c.describeMissing(a, ""))
		case len(newByCost) > 0:
			others = append(others, c.describeMissing(a, ""))
		}
	}
	c.Summary.Missing = slices.Concat(alike, open, others)
}

func (c *comparison) describeMissing(a *attempt, likeness string) MissingStep {
	text := "the step " + predicateOf(a.fate)
	if len(a.cost) > 0 {
		text += ", with " + c.formatCost(a.cost) + likeness
	}
	return MissingStep{a.step, text + a.describeWithdrawal()}
}
