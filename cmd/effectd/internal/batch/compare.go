package batch

import (
	"context"
	"fmt"
	"slices"
	"unicode"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A comparison matches the ledger's effects with the rows. Its size depends only on the file.
type comparison struct {
	*Plan
	byFold map[string][]*row
	// byTrace has an entry for each key of a row's traces. It collects steps that the file lacks.
	byTrace map[string][]tracedStep
	// absent has some of the run's steps that the file lacks.
	absent map[string]*attempt
}

type tracedStep struct {
	form string
	*attempt
}

// maxAbsent bounds the sample of steps from which another --step-column is recognized.
const maxAbsent = 50_000

// compareWithLedger finds each row's step, and refuses a row that may repeat another (invariant B3).
func (p *Plan) compareWithLedger(ctx context.Context) error {
	c := p.newComparison()
	if err := p.scanOwn(ctx, func(x *wire.Effect) { c.add(p.terms.newAttempt(x)) }); err != nil {
		return err
	}
	if observer := p.options.Observer; observer != nil {
		if err := p.scanLive(ctx, observer, c.addObserved); err != nil {
			return err
		}
	}
	return c.check()
}

func (p *Plan) newComparison() *comparison {
	c := &comparison{p, map[string][]*row{}, map[string][]tracedStep{}, map[string]*attempt{}}
	for _, r := range p.rows {
		c.noteSuccessor(r.step)
		key := fold(r.step)
		c.byFold[key] = append(c.byFold[key], r)
		for _, t := range tracesOf(r.step) {
			c.byTrace[t.keyAt(r.cost)], c.byTrace[t.keyAt(nil)] = nil, nil
		}
	}
	return c
}

func (t trace) keyAt(c cost) string { return fmt.Sprint(t.key, c) }

func (c *comparison) addObserved(x *wire.Effect) {
	a := c.terms.newAttempt(x)
	if a.run != *c.options.Request.RunID {
		c.add(a)
	} else if events.ActorOf(x.Tenant, x.Principal) != c.ledger.User() && len(c.problems.first) == 0 {
		c.problems.add(fmt.Errorf("the run %q belongs to %s; continue it with --as %[2]s", a.run, a.producer))
	}
}

func (c *comparison) add(a *attempt) {
	named, isInRun := c.byStep[a.step], a.run == *c.options.Request.RunID
	if named != nil && isInRun {
		if named.found == nil || a.number >= named.found.number {
			named.found = a
		}
		return
	}
	if !a.isCollected() && a.operation != c.terms.Name {
		return
	}
	for _, r := range c.byFold[fold(a.step)] {
		r.lookalike = a
	}
	if a.advice == wire.AdviceNewStep {
		return
	}
	c.noteSuccessor(a.step)
	if isInRun && a.cost != nil {
		c.rememberAbsent(a)
	}
	for _, t := range tracesOf(a.step) {
		key := t.keyAt(a.cost)
		seen, isWanted := c.byTrace[key]
		// Of two forms, at least one differs from that of any row.
		if isWanted && len(seen) < 2 && !slices.ContainsFunc(seen, func(s tracedStep) bool { return s.form == t.form }) {
			c.byTrace[key] = append(seen, tracedStep{t.form, a})
		}
	}
}

// noteSuccessor marks the rows whose step another step extends, as INV-1b extends INV-1. People name a
// replacement that way.
func (c *comparison) noteSuccessor(step string) {
	if !c.options.Retry {
		return
	}
	for i, next := range step {
		if r := c.byStep[step[:i]]; r != nil && !unicode.IsDigit(next) {
			r.successor = step
		}
	}
}

// rememberAbsent evicts an arbitrary step if the sample is full, so that recent steps are in it.
func (c *comparison) rememberAbsent(a *attempt) {
	for step := range c.absent {
		if len(c.absent) < maxAbsent {
			break
		}
		delete(c.absent, step)
	}
	c.absent[a.step] = a
}

func (c *comparison) check() error {
	c.findStepsInOtherColumns()
	repeats := 0
	for _, r := range c.rows {
		c.problems.add(c.checkUnchanged(r))
		if !c.maySend(r) {
			continue
		}
		if doubt := c.describeDoubt(r); doubt != "" && c.options.Again {
			repeats++
		} else if doubt != "" {
			c.problems.add(c.file.Errorf(r.line, "the step %q %s, or pass --again if the action is to happen once more", r.step, doubt))
		}
	}
	if repeats > 0 {
		c.warn("because of --again, %d of the rows may repeat another step", repeats)
	}
	return c.problems.err()
}

// findStepsInOtherColumns recognizes a file that was submitted with another --step-column. Short cells
// and numbers can equal a step by chance.
func (c *comparison) findStepsInOtherColumns() {
	if len(c.absent) == 0 {
		return
	}
	i := 0
	for cells := range c.file.Rows() {
		r := c.rows[i]
		i++
		for column, cell := range cells.Cells {
			if a := c.absent[cell]; a != nil && len(cell) > 2 && !c.isNumeric(column) && slices.Equal(a.cost, r.cost) {
				r.lookalike = a
			}
		}
	}
}

func (c *comparison) checkUnchanged(r *row) error {
	switch a := r.found; {
	case a == nil, a.isCollected():
	case a.operation != c.terms.Name:
		return c.file.Errorf(r.line, "the run already has the step %q for the operation %s; check --operation", r.step, a.operation)
	case a.version == c.terms.Version && !slices.Equal(a.cost, r.cost):
		return c.file.Errorf(r.line, "the step %q already exists with %s, but the row has %s; check --money, and restore or remove the row; "+
			"to see the step, run: effectd get %s", r.step, c.formatCost(a.cost), c.formatCost(r.cost), a.id)
	}
	return nil
}

// describeDoubt returns why a row may repeat another step and what to do about it, or "".
func (c *comparison) describeDoubt(r *row) string {
	if a := r.lookalike; a != nil && a.step == r.step {
		return "already exists in " + a.describePlace() + "; use that --run-id, remove the row"
	} else if a != nil {
		return fmt.Sprintf("seems to be the existing step %q in %s; restore that name, check --step-column", a.step, a.describePlace())
	}
	if r.successor != "" && r.found != nil && c.isRetry(r) {
		return fmt.Sprintf("may have been replaced by %q; remove the row", r.successor)
	}
	for _, other := range c.byFold[fold(r.step)] {
		if other != r {
			return fmt.Sprintf("differs from %q on line %d only in its spelling; remove one of the rows", other.step, other.line)
		}
	}
	for _, t := range tracesOf(r.step) {
		for _, s := range slices.Concat(c.byTrace[t.keyAt(r.cost)], c.byTrace[t.keyAt(nil)]) {
			if s.form != t.form {
				return fmt.Sprintf("may be the existing step %q in %s, as converted by a spreadsheet; restore that name", s.step, s.describePlace())
			}
		}
	}
	return ""
}

func (a *attempt) describePlace() string {
	place := fmt.Sprintf("the run %q of %s", a.run, a.producer)
	if a.isCollected() {
		return place + " (collected, so it may be of another operation)"
	}
	return place
}
