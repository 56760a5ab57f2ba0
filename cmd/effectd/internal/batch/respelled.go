package batch

import (
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/spelling"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events/wire"
)

// This file finds the rows that may repeat a payment under another spelling of a name (invariant B3).

// A likeness is shared by the spellings of one step name, or of one business key. It is a hash to save
// memory, and a collision can only add a suspicion.
type likeness struct {
	hash  uint64
	isKey bool
}

// A respelling is a step of the ledger, or else a row, that another row may repeat.
type respelling struct {
	attempt *attempt
	twin    *row
	isKey   bool
}

// A search finds a step of the ledger for each row.
type search struct {
	open  map[likeness][]*row // the rows for which no step that may be paid has been found
	found map[*row]respelling
}

func newSearch() search { return search{map[likeness][]*row{}, map[*row]respelling{}} }

// respellings matches the rows with the ledger's steps, and with each other.
type respellings struct {
	plan     *Plan
	template spelling.Template
	seed     maphash.Seed
	// search lists each row with its cost, and also without one, because a collected step has none.
	search
	// With Replace or Retry, anyCost compares rows with the steps that the file lacks, because a correction
	// can change the cost together with the spelling.
	anyCost search
	ofRow   [][]likeness      // at the row's cost, in the order of the rows
	costs   map[likeness]bool // of the rows; it saves folding the names of most of the history
}

func newRespellings(p *Plan) *respellings {
	s := &respellings{plan: p, seed: maphash.MakeSeed(), search: newSearch(), anyCost: newSearch(),
		ofRow: make([][]likeness, len(p.rows)), costs: map[likeness]bool{}}
	if p.terms.Unique != nil {
		s.template = spelling.ParseTemplate(p.terms.Unique.Key)
	}
	for i, r := range p.rows {
		for _, l := range s.likenessesOfRow(r) {
			priced := s.at(l, r.cost)
			s.open[priced], s.ofRow[i] = append(s.open[priced], r), append(s.ofRow[i], priced)
			s.costs[s.at(likeness{}, r.cost)] = true
			if len(r.cost) > 0 && !l.isKey { // a collected step has no key either
				s.open[l] = append(s.open[l], r)
			}
			if p.continuesSteps() {
				s.anyCost.open[l] = append(s.anyCost.open[l], r)
			}
		}
		for _, step := range garbledSteps(r.step) { // MÃ¼ller can stand for Müller GmbH
			for _, l := range s.likenesses(spelling.SplitName(step, len(p.stepColumns)), "") {
				priced := s.at(l, r.cost)
				s.open[priced] = append(s.open[priced], r)
			}
		}
	}
	return s
}

func (s *respellings) likenessesOfRow(r *row) []likeness {
	if n := len(s.plan.stepColumns); n > 1 {
		return s.likenesses([][]string{table.SplitKey(r.step, n)}, r.key)
	}
	return s.likenesses(spelling.SplitName(r.step, 1), r.key)
}

func (s *respellings) likenesses(name [][]string, key string) (all []likeness) {
	for _, f := range spelling.Fingerprints(name...) {
		all = append(all, likeness{maphash.String(s.seed, f), false})
	}
	for _, f := range spelling.Fingerprints(s.template.Split(key)...) {
		all = append(all, likeness{maphash.String(s.seed, f), true})
	}
	return all
}

// at restricts a likeness to one cost.
func (s *respellings) at(l likeness, c cost) likeness {
	for _, n := range c {
		l.hash = maphash.Comparable(s.seed, [2]uint64{l.hash, uint64(n)})
	}
	return l
}

// add compares an attempt with the rows. Equal names and equal keys are left to the other checks.
func (s *respellings) add(a *attempt) {
	if len(s.open) == 0 || !a.isOrMayBePaid() || !a.isCollected() && a.operation != s.plan.terms.Name {
		return
	}
	isInRun := a.run == *s.plan.options.Request.RunID
	isInFile := isInRun && s.plan.byStep[a.step] != nil
	isLacking := s.plan.continuesSteps() && !a.hasLaterAttempt && !isInFile
	if !isLacking && a.cost != nil && !s.costs[s.at(likeness{}, a.cost)] {
		return
	}
	for _, l := range s.likenesses(spelling.SplitName(a.step, len(s.plan.stepColumns)), a.key) {
		s.match(s.at(l, a.cost), a, isInRun)
		if isLacking {
			s.anyCost.match(l, a, isInRun)
		}
	}
}

func (s search) match(l likeness, a *attempt, isInRun bool) {
	rows, isWanted := s.open[l]
	if !isWanted {
		return
	}
	s.open[l] = slices.DeleteFunc(rows, func(r *row) bool {
		if r.step == a.step && (isInRun || !l.isKey) || l.isKey && r.key == a.key {
			return false
		}
		s.note(r, respelling{attempt: a, isKey: l.isKey})
		return a.mayHappen()
	})
}

// note keeps the step that is most likely to be paid.
func (s search) note(r *row, x respelling) {
	if known := s.found[r].attempt; known == nil || !known.mayHappen() && !known.isAlreadySent {
		s.found[r] = x
	}
}

// isOrMayBePaid includes a step that a retry or a correction can continue, and one that an operator has given
// up, as after a payment by hand.
func (a *attempt) isOrMayBePaid() bool {
	return a.mayHappen() || a.isAlreadySent || a.isRevoked || a.isDismissed || a.advice != wire.AdviceNewStep && a.fate != wire.FateStopped
}

func (p *Plan) continuesSteps() bool { return p.options.Replace || p.options.Retry }

// isComparedAtAnyCost reports whether r may be a correction under a new name, or continues a step that has ended.
func (p *Plan) isComparedAtAnyCost(r *row) bool {
	if r.found == nil {
		return p.options.Replace
	}
	return !r.found.mayHappen()
}

// findTwins compares the rows that may be sent with each other. [respellings.add] has seen the steps of the others.
func (s *respellings) findTwins() {
	first := map[likeness]*row{}
	for i, r := range s.plan.rows {
		if x, isFound := s.anyCost.found[r]; isFound && s.plan.isComparedAtAnyCost(r) {
			s.note(r, x)
		}
		if x := s.found[r]; r.replaces && x.attempt != nil && !x.attempt.rulesOutReplacement(r) {
			delete(s.found, r)
		}
		if r.fault != nil || !s.plan.maySend(r) {
			continue
		}
		for _, l := range s.ofRow[i] {
			switch twin := first[l]; {
			case twin == nil:
				first[l] = r
			case !l.isKey || twin.key != r.key:
				s.noteTwin(r, twin, l.isKey)
				s.noteTwin(twin, r, l.isKey)
			}
		}
	}
}

func (s *respellings) noteTwin(r, twin *row, isKey bool) {
	if _, isKnown := s.found[r]; !isKnown {
		s.found[r] = respelling{twin: twin, isKey: isKey}
	}
}

// describe returns why a row may repeat another step, or "". It also returns that step, if it exists.
func (s *respellings) describe(r *row) (doubt string, other *attempt) {
	x, isFound := s.found[r]
	if !isFound {
		return "", nil
	}
	var key string
	if x.twin != nil {
		doubt, key, other = fmt.Sprintf("the step %q on line %d", x.twin.step, x.twin.line), x.twin.key, x.twin.found
	} else {
		doubt, key, other = fmt.Sprintf("the existing step %q in %s", x.attempt.step, x.attempt.describePlace()), x.attempt.key, x.attempt
	}
	switch {
	case len(r.cost) == 0, x.twin == nil && other.cost == nil:
	case x.twin != nil, slices.Equal(other.cost, r.cost):
		doubt += ", which has the same cost"
	default:
		doubt += ", which has " + s.plan.formatCost(other.cost) + " and is not in the file"
	}
	if x.isKey {
		doubt = fmt.Sprintf("has the business key %q, which may be another spelling of %q, the key of %s", r.key, key, doubt)
	} else {
		doubt = "may be another spelling of " + doubt
	}
	if r.found != nil && s.plan.options.Replace && r.found.advice != wire.AdviceWait {
		doubt += " (if that is other work, submit this row alone, with --replace and --step, and add --again)"
	}
	return doubt, other
}

// explain adds the way to submit such rows to the error that refuses the file.
func (s *respellings) explain(err error) error {
	isRefused := func(r *row) bool {
		_, isFound := s.found[r]
		return isFound && r.fault == nil && s.plan.maySend(r) && !r.replaces
	}
	if err == nil || s.plan.options.Again || !slices.ContainsFunc(s.plan.rows, isRefused) {
		return err
	}
	return fmt.Errorf("%w\nif rows with a similar spelling are really other work, submit them in a file of their own, with the same "+
		"flags and --again; then submit the whole file without --again", err)
}

// gapWarningAge is how long after a gap a file is likely to have rows that were paid during it.
const gapWarningAge = 90 * 24 * time.Hour

// warnAboutListedKeys states a limit of the comparison: no verb returns the keys of --already-sent.
func (p *Plan) warnAboutListedKeys(status *wire.Status) {
	isRecent := func(g wire.Gap) bool { return status.Time < g.ConfirmedAt.Add(gapWarningAge) }
	if p.terms.Unique != nil && p.terms.Until == 0 && p.Summary.New > 0 && slices.ContainsFunc(status.Gaps, isRecent) {
		p.warn("part of the ledger's history is missing, and a key that is listed as already sent stops no other spelling; " +
			"check that the new rows are spelled as they were before")
	}
}
