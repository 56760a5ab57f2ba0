package spelling

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file finds the ended steps whose work another step may have done under another spelling. The other
// step was rightly accepted, because the ended one had not performed its action.

// A Step is the part of an effect that [FindRepeats] compares.
type Step struct {
	stepIdentity
	effect    events.EffectID
	operation events.OperationName
	key       string
}

type stepIdentity struct {
	tenant   events.Tenant
	producer events.Principal
	run      events.RunID
	name     string
}

// StepOf returns the step of which x is an attempt.
func StepOf(x *wire.Effect) Step {
	name := string(x.CausalID)
	if x.RetryNumber > 0 {
		name = strings.TrimSuffix(name, fmt.Sprint("#", x.RetryNumber))
	}
	return Step{stepIdentity{x.Tenant, x.Principal, x.RunID, name}, x.EffectID, x.Operation, x.BusinessKey}
}

// FindRepeats returns, for each of the ended steps, why a retry may repeat another step's work, or "". It
// compares them with each other, and with the effects of their operation, which `list` must pass to `visit`.
func FindRepeats(ended []Step, operations []wire.Operation, list func(_ events.OperationName, visit func(*wire.Effect)) error) ([]string, error) {
	searches := map[events.OperationName]*search{}
	for _, s := range ended {
		if searches[s.operation] == nil {
			searches[s.operation] = newSearch(operations, s.operation)
		}
		searches[s.operation].want(s)
	}
	for name, search := range searches {
		if len(search.twins) == 0 {
			continue
		}
		if err := list(name, search.compare); err != nil {
			return nil, err
		}
	}
	for _, s := range ended {
		searches[s.operation].add(twin{s, "is also selected"})
	}
	reasons := make([]string, len(ended))
	for i, s := range ended {
		reasons[i] = searches[s.operation].describe(s)
	}
	return reasons, nil
}

// A likeness is shared by the spellings of one step name, or of one business key. It has no cost,
// because the amount may have been corrected together with the spelling.
type likeness struct {
	tenant      events.Tenant
	fingerprint string
	isKey       bool
}

func (l likeness) spellingOf(s Step) string {
	if l.isKey {
		return s.key
	}
	return s.name
}

// A twin is a step that performs its action, or may do so.
type twin struct {
	Step
	standing string
}

// A search finds the twins of the ended steps of one operation.
type search struct {
	template Template // of the newest version that has a business key
	isEnded  map[stepIdentity]bool
	// twins has the likenesses of the ended steps. It keeps at most two spellings of each, of which one
	// differs from any given spelling.
	twins map[likeness][]twin
}

func newSearch(operations []wire.Operation, name events.OperationName) *search {
	s := &search{isEnded: map[stepIdentity]bool{}, twins: map[likeness][]twin{}}
	for _, o := range operations {
		if o.Name == name && o.Unique != nil {
			s.template = ParseTemplate(o.Unique.Key)
		}
	}
	return s
}

func (s *search) listLikenesses(step Step) (all []likeness) {
	for _, f := range Fingerprints(SplitName(step.name, 0)...) {
		all = append(all, likeness{step.tenant, f, false})
	}
	for _, f := range Fingerprints(s.template.Split(step.key)...) {
		all = append(all, likeness{step.tenant, f, true})
	}
	return all
}

func (s *search) want(step Step) {
	s.isEnded[step.stepIdentity] = true
	for _, l := range s.listLikenesses(step) {
		s.twins[l] = nil
	}
}

func (s *search) compare(x *wire.Effect) {
	if t := (twin{StepOf(x), describeStanding(x)}); t.standing != "" && !s.isEnded[t.stepIdentity] {
		s.add(t)
	}
}

func (s *search) add(t twin) {
	for _, l := range s.listLikenesses(t.Step) {
		known, isWanted := s.twins[l]
		isSecondSpelling := len(known) == 1 && l.spellingOf(known[0].Step) != l.spellingOf(t.Step)
		isFirst := isWanted && len(known) == 0
		if isFirst || isSecondSpelling {
			s.twins[l] = append(known, t)
		}
	}
}

// describe returns why a step may repeat another, or "". Equal names and equal keys are left to the ledger.
func (s *search) describe(step Step) string {
	for _, l := range s.listLikenesses(step) {
		for _, t := range s.twins[l] {
			if l.spellingOf(t.Step) == l.spellingOf(step) {
				continue
			}
			other := fmt.Sprintf("the step %q in run %s (effect %s), which %s", t.name, t.run, t.effect, t.standing)
			if l.isKey {
				return fmt.Sprintf("its business key %q may be another spelling of %q, the key of %s", step.key, t.key, other)
			}
			return fmt.Sprintf("%q may be another spelling of %s", step.name, other)
		}
	}
	return ""
}

// describeStanding returns why the action of x's step may happen, or "". A step that an operator has given up
// may have been done by hand.
func describeStanding(x *wire.Effect) string {
	advice := x.AdviceOrFallback()
	isAdvisedAsUndone := advice == wire.AdviceRetry || advice == wire.AdviceNewStep || advice == wire.AdviceStop
	isRevoked := x.Reason == events.ReasonRevoked
	if x.StepEnded != nil && x.StepEnded.Reason == events.ReasonRevoked {
		isRevoked = true
	}
	switch {
	case x.Fate == wire.FateDone, x.Fate == wire.FateAccepted, x.Fate == wire.FateUnderway:
		return "is " + string(x.Fate)
	case x.Fate == wire.FateUnknown, x.AlreadySent, x.Fate == "" && !isAdvisedAsUndone:
		return "may have been done"
	case x.Dismissed != nil, isRevoked:
		return "was given up, so it may have been done by hand"
	}
	return ""
}
