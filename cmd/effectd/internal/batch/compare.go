package batch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// A comparison matches the ledger's effects with the rows. It keeps only the steps that resemble a row.
type comparison struct {
	*Plan
	byFold map[string][]*row
	// byTrace has an entry for each key of a row's traces. It collects steps that the file lacks.
	byTrace map[string][]tracedStep
	// absent has some of the run's steps that the file lacks.
	absent  map[string]*attempt
	byParts map[string][]*row // see [partsKey]
	longer  map[*row][]longerStep
	missing map[string]*attempt // see [comparison.noteMissing]
	holders map[string]*attempt // has an entry for the business key of each row

	respelled *respellings
	garbled   *garblings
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
	if err := p.selectReplacements(ctx); err != nil {
		return err
	}
	return c.check()
}

func (p *Plan) newComparison() *comparison {
	c := &comparison{p, map[string][]*row{}, map[string][]tracedStep{}, map[string]*attempt{}, map[string][]*row{}, map[*row][]longerStep{},
		map[string]*attempt{}, map[string]*attempt{}, newRespellings(p), &garblings{plan: p, found: map[*row]*attempt{}}}
	for _, r := range p.rows {
		c.noteSuccessor(successor{step: r.step})
		c.indexParts(r)
		c.holders[r.key] = nil
		key := fold(r.step)
		c.byFold[key] = append(c.byFold[key], r)
		for _, t := range c.tracesOf(r.step) {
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
		c.problems.add(c.refuseForeignRun(a))
	}
}

func (c *comparison) refuseForeignRun(a *attempt) error {
	return fmt.Errorf("a run belongs to its first user, and the run %q belongs to %s; if that user may have requested the same actions, ask an "+
		"operator to check that first, because a new run would repeat them; for different work, use a run of your own, such as --run-id %s",
		a.run, a.producer, hint.Quote(string(c.ownPrincipal())+"-"+string(a.run)))
}

func (c *comparison) ownPrincipal() events.Principal {
	_, principal, _ := strings.Cut(string(c.ledger.User()), "/")
	return events.Principal(principal)
}

func (c *comparison) add(a *attempt) {
	if _, isWanted := c.holders[a.key]; isWanted && a.operation == c.terms.Name && a.mayHappen() && !a.hasLaterAttempt {
		c.holders[a.key] = a
	}
	c.respelled.add(a)
	if a.isCollected() || a.operation == c.terms.Name {
		c.garbled.add(a)
	}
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
	if isInRun {
		c.noteMissing(a)
	}
	for _, r := range c.byFold[fold(a.step)] {
		r.addLookalike(a)
	}
	if a.advice == wire.AdviceNewStep {
		return
	}
	c.findRegrouped(a)
	c.noteSuccessor(successor{a.step, a})
	if isInRun && a.cost != nil {
		c.rememberAbsent(a)
	}
	for _, t := range c.tracesOf(a.step) {
		key := t.keyAt(a.cost)
		seen, isWanted := c.byTrace[key]
		// Of two forms, at least one differs from that of any row.
		if isWanted && len(seen) < 2 && !slices.ContainsFunc(seen, func(s tracedStep) bool { return s.form == t.form }) {
			c.byTrace[key] = append(seen, tracedStep{t.form, a})
		}
	}
}

func (r *row) addLookalike(a *attempt) {
	i := slices.IndexFunc(r.lookalikes, func(b *attempt) bool { return a.run == b.run && a.step == b.step })
	if i < 0 {
		r.lookalikes = append(r.lookalikes, a)
	} else if a.number >= r.lookalikes[i].number {
		r.lookalikes[i] = a
	}
}

// lookalike returns the step that counts most against sending the row, or nil.
func (r *row) lookalike() (found *attempt) {
	for _, a := range slices.Backward(r.lookalikes) {
		if a.mayHappen() {
			return a
		}
		if !r.replaces || a.rulesOutReplacement(r) {
			found = cmp.Or(found, a)
		}
	}
	return found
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
	c.respelled.findTwins()
	repeats, override := 0, ", or pass --again if the action is to happen once more"
	if slices.ContainsFunc(c.rows, (*row).isReplaceableElsewhere) { // --again would also repeat the rows that are done
		override = ""
	}
	for _, r := range c.rows {
		c.problems.add(cmp.Or(c.checkFault(r), c.checkUnchanged(r)))
		if !c.maySend(r) || r.fault != nil {
			continue
		}
		if r.found != nil && r.found.isDismissed {
			r.skip(dismissedNote)
			continue
		}
		switch doubt, remedy, other := c.describeDoubt(r); {
		case doubt == "":
		case r.isCorrection() && r.found.advice == wire.AdviceWait: // leaving it out would send the old values
			c.warn("line %d corrects the step %q, which %s%s", r.line, r.step, doubt, other.describeAsOther())
		case c.options.Replace && r.found != nil:
			r.skip("the step " + doubt + other.describeAsOther())
		case c.options.Again:
			repeats++
			if other != nil && other.mayHappen() {
				c.Summary.Repeated = append(c.Summary.Repeated, Remark{r.line, r.step, "the step " + doubt + other.describeAsOther()})
			}
		default:
			c.problems.add(c.file.Errorf(r.line, "the step %q %s; %s%s", r.step, doubt, remedy, override))
		}
	}
	if repeats > 0 {
		c.warn("because of --again, %d of the rows may repeat another step", repeats)
	}
	c.listReversions()
	c.findDuplicates()
	c.nameMissingSteps()
	return c.respelled.explain(c.problems.err())
}

func (r *row) isReplaceableElsewhere() bool {
	a := r.lookalike()
	return a != nil && a.isReplaceable
}

// findStepsInOtherColumns recognizes a file that was submitted with another --step-column. Short cells
// and numbers can equal a step by chance.
func (c *comparison) findStepsInOtherColumns() {
	if len(c.absent)+len(c.longer) == 0 {
		return
	}
	i, beginnings := 0, c.absentBeginnings()
	for cells := range c.file.Rows() { //nolint:errcheck // the plan's first pass over the rows reports their errors
		r := c.rows[i]
		i++
		for _, s := range c.longer[r] {
			if slices.Contains(cells.Cells, s.extra) {
				r.addLookalike(s.attempt)
			}
		}
		for _, a := range c.findJoined("", cells.Cells, beginnings) {
			if slices.Equal(a.cost, r.cost) {
				r.addLookalike(a)
			}
		}
		for column, cell := range cells.Cells {
			if a := c.absent[cell]; a != nil && len(cell) > 2 && !c.isNumeric(column) && slices.Equal(a.cost, r.cost) {
				r.addLookalike(a)
			}
		}
	}
}

func (c *comparison) checkUnchanged(r *row) error {
	switch a := r.found; {
	case a == nil, a.isCollected():
	case a.operation != c.terms.Name:
		return c.file.Errorf(r.line, "the run already has the step %q for the operation %s; check --operation", r.step, a.operation)
	case c.options.Replace, !c.hasOtherCost(r):
	case a.isRevoked:
		return c.file.Errorf(r.line, "the step %q already exists with %s, and was revoked, but the row has %s; check --money, and remove the row; "+
			"to see the step, run: effectd get %s", r.step, c.formatCost(a.cost), c.formatCost(r.cost), a.id)
	case a.isReplaceable, a.isUnderway():
		return c.file.Errorf(r.line, "the step %q already exists with %s, but the row has %s; check --money, and if the row is a correction, "+
			"run the command again with --replace", r.step, c.formatCost(a.cost), c.formatCost(r.cost))
	default:
		return c.file.Errorf(r.line, "the step %q already exists with %s, but the row has %s; check --money, and restore or remove the row; "+
			"to see the step, run: effectd get %s", r.step, c.formatCost(a.cost), c.formatCost(r.cost), a.id)
	}
	return nil
}

func (p *Plan) hasOtherCost(r *row) bool {
	return r.cost != nil && r.found.version == p.terms.Version && !slices.Equal(r.found.cost, r.cost)
}

// describeDoubt returns why a row may repeat another step, or "". It also returns that step, if it is known.
func (c *comparison) describeDoubt(r *row) (doubt, remedy string, other *attempt) {
	doubt, other = c.garbled.describe(r)
	if doubt != "" && (other.mayHappen() || r.lookalike() == nil) {
		return doubt, "remove the row", other
	}
	switch a := r.lookalike(); {
	case a == nil:
	case a.step != r.step:
		return fmt.Sprintf("seems to be the existing step %q in %s", a.step, a.describePlace()), "restore that name, check --step-column", a
	case a.producer != c.ownPrincipal(): // only that user can continue the run
		return "already exists in " + a.describePlace(), "remove the row", a
	case a.isReplaceable:
		return "already exists in " + a.describePlace(), "use that --run-id with --replace, or remove the row", a
	default:
		return "already exists in " + a.describePlace(), "use that --run-id, or remove the row", a
	}
	if step := c.findSuccessor(r); step != "" {
		return fmt.Sprintf("may have been replaced by %q (if that is other work, submit this row alone, with --replace and --step)", step), "remove the row", nil
	}
	for _, twin := range c.byFold[fold(r.step)] {
		if twin != r {
			return fmt.Sprintf("differs from %q on line %d only in its spelling", twin.step, twin.line), "remove one of the rows", twin.found
		}
	}
	for _, t := range c.tracesOf(r.step) {
		for _, s := range slices.Concat(c.byTrace[t.keyAt(r.cost)], c.byTrace[t.keyAt(nil)]) {
			if s.form != t.form {
				return fmt.Sprintf("may be the existing step %q in %s, as converted by a spreadsheet", s.step, s.describePlace()), "restore that name", s.attempt
			}
		}
	}
	doubt, other = c.respelled.describe(r)
	return doubt, "restore that spelling or remove the row", other
}

func (a *attempt) describeAsOther() string {
	switch {
	case a == nil:
		return ""
	case a.isReplaceable && a.isNotDone() && !a.isWithdrawn:
		return "; use --replace with that step instead"
	}
	return ", and that step " + a.predicate()
}

func (a *attempt) describePlace() string {
	place := fmt.Sprintf("the run %q of %s", a.run, a.producer)
	if a.isCollected() {
		return place + " (collected, so it may be of another operation)"
	}
	return place
}
