package aggregate

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file tells why queries have not settled an unknown effect, and when another one can. Nothing here is
// stored.

// lastQuery returns the latest query about e that has ended and satisfies the predicate, or nil.
func (e *Effect) lastQuery(matches func(*Attempt) bool) *Attempt {
	for i := range slices.Backward(e.Attempts) {
		if a := &e.Attempts[i]; a.Method == events.MethodQuery && a.Result != "" && matches(a) {
			return a
		}
	}
	return nil
}

// hasAnswer reports whether the service has told a query what it has. That includes an early query, and a
// 404 for which the contract has no rule, although neither counts toward [MaxAttempts].
func (a *Attempt) hasAnswer() bool {
	if a.Evidence == nil {
		return !a.Unanswered
	}
	return !a.Unanswered || a.Evidence.Rule != "" || isNotFoundStatus(a.Evidence.Status)
}

// expectedAbsence returns the kind of absence that the last answer about the unknown effect e was. If no rule
// has matched yet, it returns the kind of the contract's first rule for an absence.
func (s *State) expectedAbsence(e *Effect) absenceKind {
	evidence := events.Evidence{Status: 200}
	if last := e.lastQuery((*Attempt).hasAnswer); last != nil && last.Evidence != nil && last.Evidence.Rule != "" {
		evidence = *last.Evidence
	}
	for name, rule := range s.contract(&e.Prepared.Binding).Contract.QueryRules() {
		isCandidate := name == evidence.Rule || evidence.Rule == "" && isAbsenceRule(rule)
		if !isCandidate {
			continue
		}
		if rule.NotFound {
			return notFoundAbsence
		}
		r := Result{Outcome: rule.Outcome, Retry: rule.Retry, Evidence: events.Evidence{Rule: name, Status: evidence.Status}}
		r.ProviderRef = evidenceReference(e, evidence)
		return s.absenceKindOf(e, r)
	}
	return noAbsence
}

// evidenceReference returns the provider reference that a rule has taken from a response about e, or "".
func evidenceReference(e *Effect, evidence events.Evidence) string {
	return namedTestimony(events.Contradicted{Evidence: evidence}, e).providerRef
}

func isAbsenceRule(r operation.RuleTerms) bool {
	if r.NotFound {
		return true
	}
	return r.Outcome == events.OutcomeNoEffect && !r.HasProviderRef
}

// expectedTerm is [State.absenceTermOf] for [State.expectedAbsence].
func (s *State) expectedTerm(e *Effect, at events.Instant) absenceTerm {
	kind := s.expectedAbsence(e)
	if kind == noAbsence {
		return absenceTerm{from: Never, obstacle: "its version of the operation has no rule for an action that the service does not show"}
	}
	return s.absenceTermOf(e, kind, at)
}

// A queryUse is what a query by an operator would achieve.
type queryUse uint8

const (
	queryHelpsNow queryUse = iota
	queryHelpsLater
	queryRepeatsAnswer // the service has answered, and waiting gives that answer no more weight
)

// queryOutlook describes the queries about the unknown effect e, whose contract must have one.
func (s *State) queryOutlook(e *Effect, at events.Instant) (*wire.QueryOutlook, queryUse) {
	term := s.expectedTerm(e, at)
	decisive := term.from
	if term.obstacle != "" { // the action can still appear
		decisive = e.Unknown.Since.Add(s.settlingWindow(e))
	}
	use, answered := queryHelpsNow, e.lastQuery((*Attempt).hasAnswer)
	switch {
	case e.Running() != nil:
		use = queryHelpsLater
	case answered == nil:
	case answered.StartedAt >= decisive:
		use = queryRepeatsAnswer
	case at < decisive:
		use = queryHelpsLater
	}
	o := &wire.QueryOutlook{Why: s.explainLastQuery(e, term)}
	switch automatic := s.autoQueryTime(e, at); {
	case e.Running() != nil:
		o.Running = true
	case automatic == Never:
		o.Automatic, o.Node = true, term.awaitedNode
	case automatic != 0:
		o.Automatic, o.At, o.Node = true, max(automatic, at), term.awaitedNode
	case e.countedAttempts() >= MaxAttempts, use == queryRepeatsAnswer:
	case decisive == Never:
		o.Node = term.awaitedNode
	case at < decisive:
		o.At = decisive
	}
	return o, use
}

// explainLastQuery returns why the last query did not settle e, or "" if there was none. The text has neither
// a time nor words of the service, so that many effects can share it in a notification.
func (s *State) explainLastQuery(e *Effect, term absenceTerm) string {
	last := e.lastQuery(func(*Attempt) bool { return true })
	if last == nil {
		return ""
	}
	var evidence events.Evidence
	if last.Evidence != nil {
		evidence = *last.Evidence
	}
	foundNothing := "the last query did not find the action"
	if evidence.Status <= 299 && evidenceReference(e, evidence) != "" {
		foundNothing = "the last query found a record that may be an earlier attempt's"
	}
	isAbsence := evidence.Rule != "" && s.expectedAbsence(e) != noAbsence
	switch {
	case isAbsence && term.obstacle != "":
		return foundNothing + ", but that proves nothing, because " + term.obstacle
	case isAbsence && last.StartedAt < term.from:
		return foundNothing + ", but was early: the action can still appear"
	case evidence.Rule != "" && evidence.Detail != "":
		return "the last query was inconclusive: " + evidence.Detail
	case last.hasAnswer() && evidence.Status != 0:
		return fmt.Sprintf(`the answer to the last query (status %d) proves nothing by the operation's "reconcile.rules"`, evidence.Status)
	case last.hasAnswer():
		return "the last query was inconclusive"
	case evidence.Status != 0:
		return fmt.Sprintf("the service did not answer the last query (status %d)", evidence.Status)
	}
	return "the last query got no answer"
}
