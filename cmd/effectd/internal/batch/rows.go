package batch

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// readRows makes the checks that need only the file and the operation.
func (p *Plan) readRows() (err error) {
	p.stepColumns, err = p.file.ColumnList(p.options.StepColumn)
	if err != nil {
		return err
	}
	if err := p.mapColumns(); err != nil {
		return err
	}
	for cells, err := range p.file.Rows() {
		if err == nil {
			err = p.addRow(cells)
		}
		if err == nil && cells.Unterminated {
			err = p.checkEnd(cells)
		}
		p.problems.add(err)
	}
	if err := p.problems.err(); err != nil {
		return err
	}
	if len(p.rows) == 0 {
		return p.file.Errorf(p.file.HeaderLine, "there are no rows below the header; check whether this is the right file")
	}
	if p.file.HeaderLine > 1 {
		p.warn("the header is on line %d, and the lines above it are ignored", p.file.HeaderLine)
	}
	return p.checkForTotal()
}

func (p *Plan) addRow(cells table.Row) error {
	if err := p.checkCharacters(cells); err != nil {
		return err
	}
	p.noteSample(cells)
	step, err := p.readStep(cells)
	switch {
	case err != nil:
		return err
	case p.byStep[step] != nil:
		return p.file.Errorf(cells.Line, "the step %q is repeated from line %d; remove one of the rows, or if they are different work, "+
			"pass --step-column %q, where COLUMN tells them apart and is one of %q", step, p.byStep[step].line, "COLUMN,"+p.options.StepColumn, p.file.Columns)
	}
	if invalid := wire.CheckID("step", step); invalid != nil {
		return p.file.Errorf(cells.Line, "%.80q in column %q cannot name a step: it %s", step, p.options.StepColumn, invalid.Message)
	}
	r := &row{line: cells.Line, step: strings.Clone(step)}
	p.byStep[r.step] = r
	if r.payload, err = p.buildPayload(cells); err != nil {
		return err
	}
	payload, err := operation.ParsePayload(r.payload)
	if err != nil {
		return p.file.Errorf(r.line, "%w; correct the row", err)
	}
	r.cost, r.fault = p.evaluate(payload)
	r.isInvalid = r.fault != nil
	if !r.isInvalid {
		r.key, r.fault = p.terms.bind(r, payload)
	} else if !p.options.Replace {
		return p.checkFault(r)
	}
	p.rows = append(p.rows, r)
	if len(p.rows) == 1 {
		p.explainAmounts(cells, r.cost)
	}
	return nil
}

func (p *Plan) evaluate(payload operation.Payload) (cost, error) {
	c, err := p.terms.evaluate(payload)
	if err != nil {
		return nil, err
	}
	for i, n := range c {
		if limit := p.options.Request.MaxCost; limit != nil && n > limit[p.terms.Units[i]] {
			return c, fmt.Errorf("the cost of %s exceeds --max-cost", p.formatCost(c))
		}
	}
	return c, nil
}

func (p *Plan) formatCost(c cost) string { return p.options.Units.FormatCost(p.terms.amounts(c)) }

func (p *Plan) explainAmounts(cells table.Row, c cost) {
	for _, f := range p.fields {
		if c != nil && p.terms.isCostField(f.name) {
			p.Summary.Readings = append(p.Summary.Readings,
				fmt.Sprintf("line %d, with %s %.40q, costs %s", cells.Line, p.file.Columns[f.column], cells.Cells[f.column], p.formatCost(c)))
		}
	}
}

// checkForTotal finds a total with an unusual label, wherever sorting has put it.
func (p *Plan) checkForTotal() error {
	sum := events.Amounts{}
	for _, r := range p.rows {
		p.terms.addTo(sum, r.cost)
	}
	for _, r := range p.rows {
		for i, n := range r.cost {
			if n > 0 && 2*n == sum[p.terms.Units[i]] && len(p.rows) > 2 && p.hasLabel(r) {
				return p.file.Errorf(r.line, "%q seems to be a total row, because it costs as much as all other rows; remove the row, or submit "+
					"it in a file of its own", r.step)
			}
		}
	}
	return nil
}

// hasLabel reports whether a row has a word for a total, or is the only one whose step has no digit.
func (p *Plan) hasLabel(r *row) bool {
	isWord := func(r *row) bool { return !strings.ContainsFunc(r.step, unicode.IsDigit) }
	if isWord(r) && !slices.ContainsFunc(p.rows, func(other *row) bool { return other != r && isWord(other) }) {
		return true
	}
	for cells := range p.file.Rows() { //nolint:errcheck // the plan's first pass over the rows reports their errors
		if cells.Line == r.line {
			return slices.ContainsFunc(strings.Fields(strings.Join(cells.Cells, " ")), table.IsTotal)
		}
	}
	return false
}

var twoDecimals = regexp.MustCompile(`[.,]\d\d\D*$`)

// checkEnd examines the last cell of a file without a final line break. Some programs save files that
// way, so it is refused only if it is shorter than the rest of its column suggests.
func (p *Plan) checkEnd(last table.Row) error {
	column := len(last.Cells) - 1
	if !slices.Contains(p.stepColumns, column) && p.fieldAt(column) == nil {
		return nil
	}
	cell := last.Cells[column]
	isShortStep, lacksDecimals := slices.Contains(p.stepColumns, column), p.isNumeric(column) && !twoDecimals.MatchString(cell)
	for r := range p.file.Rows() { //nolint:errcheck // the plan's first pass over the rows reports their errors
		if other := r.Cells[column]; r.Line != last.Line {
			isShortStep = isShortStep && len(cell) < len(other)
			lacksDecimals = lacksDecimals && twoDecimals.MatchString(other)
		}
	}
	if isShort := isShortStep || lacksDecimals; isShort && len(p.rows) > 1 {
		return p.file.CellErrorf(last, column, "seems to be cut off; save the file again, or end it with a line break if the value is complete")
	}
	p.warn("the file ends without a line break; check that %.80q on line %d is not cut off", cell, last.Line)
	return nil
}
