package batch

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
)

// readStep returns the step that a row's cells name.
func (p *Plan) readStep(cells table.Row) (string, error) {
	var parts []string
	for _, column := range p.stepColumns {
		part, err := p.file.Text(cells, column)
		if err != nil {
			return "", err
		}
		if part == "" {
			return "", p.file.Errorf(cells.Line, "the step in column %q is empty; name the step, or remove the row if it is a total", p.file.Columns[column])
		}
		parts = append(parts, part)
	}
	if !slices.ContainsFunc(parts, func(part string) bool { return !table.IsTotal(part) }) { // a supplier can be named Total
		return "", p.file.CellErrorf(cells, p.stepColumns[0], "marks a total row; remove the row")
	}
	return table.JoinKey(parts), nil
}

// tracesOf adds the traces of each cell to those of a step with several columns.
func (p *Plan) tracesOf(step string) []trace {
	all := tracesOf(step)
	if len(p.stepColumns) < 2 {
		return all
	}
	parts := table.SplitKey(step, len(p.stepColumns))
	for i, part := range parts {
		for _, t := range tracesOf(part) {
			others := fold(table.JoinKey(slices.Concat(parts[:i], []string{""}, parts[i+1:])))
			all = append(all, trace{others + " " + t.key, t.form})
		}
	}
	return all
}

// partsKey is the same for the same cells in any order.
func partsKey(parts []string, c cost) string {
	folded := make([]string, len(parts))
	for i, part := range parts {
		folded[i] = fold(part)
	}
	slices.Sort(folded)
	return strings.Join(folded, "\x00") + fmt.Sprint(c)
}

// withoutEach returns the lists that lack one of the parts.
func withoutEach(parts []string) (lists [][]string) {
	for i := range parts {
		lists = append(lists, slices.Concat(parts[:i], parts[i+1:]))
	}
	return lists
}

// indexParts lets [comparison.findRegrouped] find a row with several step columns.
func (c *comparison) indexParts(r *row) {
	if len(c.stepColumns) < 2 {
		return
	}
	parts := table.SplitKey(r.step, len(c.stepColumns))
	for _, list := range append(withoutEach(parts), parts) {
		key := partsKey(list, r.cost)
		c.byParts[key] = append(c.byParts[key], r)
	}
}

// findRegrouped finds the rows whose step differs from an attempt's by one column more or fewer, or
// by the order of the columns.
func (c *comparison) findRegrouped(a *attempt) {
	n := len(c.stepColumns)
	for count := n - 1; count <= n && n > 1; count++ {
		for _, r := range c.byParts[partsKey(table.SplitKey(a.step, count), a.cost)] {
			r.addLookalike(a)
		}
	}
	parts := table.SplitKey(a.step, n+1)
	if len(parts) <= n {
		return
	}
	for i, list := range withoutEach(parts) {
		for _, r := range c.byFold[fold(table.JoinKey(list))] {
			if slices.Equal(a.cost, r.cost) {
				c.longer[r] = append(c.longer[r], longerStep{a, parts[i]})
			}
		}
	}
}

// absentBeginnings returns the beginnings of the absent steps, up to each slash.
func (c *comparison) absentBeginnings() map[string]bool {
	beginnings := map[string]bool{}
	for step := range c.absent {
		for i := range step {
			if step[i] == '/' {
				beginnings[step[:i+1]] = true
			}
		}
	}
	return beginnings
}

// findJoined returns the absent steps of several values that some of the cells complete, in any order.
func (c *comparison) findJoined(beginning string, cells []string, beginnings map[string]bool) (found []*attempt) {
	for i, cell := range cells {
		if a := c.absent[beginning+cell]; a != nil && beginning != "" {
			found = append(found, a)
		}
		if next := beginning + table.JoinKey([]string{cell, ""}); beginnings[next] && slices.Index(cells, cell) == i {
			found = append(found, c.findJoined(next, slices.Concat(cells[:i], cells[i+1:]), beginnings)...)
		}
	}
	return found
}

// A longerStep has a row's step and one more value. It resembles the row if that is one of its cells.
type longerStep struct {
	*attempt
	extra string
}
