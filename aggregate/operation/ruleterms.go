package operation

import (
	"iter"
	"slices"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/effectd/effectd/events"
)

// A LoggedResponse is the part of a rule's input that the log contains. The response's headers and
// body are not in the log.
type LoggedResponse struct {
	Source   string // the evidence's source, which selects the list of rules
	Rule     string // the name of the rule that matched, such as "outcomes[0]"
	Status   int64
	Resource string
	Payload  events.Raw // only the exposed fields if the payload is protected
}

// RuleTerms describes the verdicts that a rule can give for a [LoggedResponse].
type RuleTerms struct {
	Outcome        events.Outcome // empty if NotFound is set
	Means          events.Means
	NotFound       bool
	Retry          bool
	HasProviderRef bool
	Units          []events.Unit // the units for which the rule states a cost
	// Cost has the amounts that follow from the log alone. The amounts of the rule's other units
	// depend on something that is not logged.
	Cost events.Amounts
	// Excluded is true if the rule cannot have been the first to match, whatever the response's
	// headers and body were.
	Excluded bool
}

// RuleTerms describes the rule that r names. It returns false if the contract has no such rule for
// r's source.
func (c *Contract) RuleTerms(r LoggedResponse) (RuleTerms, bool) {
	rules := c.rulesForSource(r.Source)
	i := slices.IndexFunc(rules, func(x rule) bool { return x.name == r.Rule })
	if i < 0 || rules[i].inconclusive {
		return RuleTerms{}, false
	}
	named, v := &rules[i], &loggedScope{contract: c, logged: r}
	t := named.terms()
	// An unknown operand is an error, and CEL ignores an error only where the result does not depend
	// on it. A false condition is therefore false for every response.
	match, _ := v.eval(named.when)
	t.Excluded = match == types.False || slices.ContainsFunc(rules[:i], v.isCertainMatch)
	for _, term := range named.cost {
		t.Units = append(t.Units, term.unit)
		value, certain := v.eval(term.program)
		if amount, ok := toAmount(value); ok && certain {
			if t.Cost == nil {
				t.Cost = events.Amounts{}
			}
			t.Cost[term.unit] = amount
		}
	}
	return t, true
}

// terms returns the part of [RuleTerms] that depends on no response.
func (r *rule) terms() RuleTerms {
	return RuleTerms{Outcome: r.outcome, Means: r.means, NotFound: r.notFound, Retry: r.retry, HasProviderRef: r.providerRef != nil}
}

// QueryRules yields the name and the terms of each rule of the query, without Units, Cost and Excluded.
func (c *Contract) QueryRules() iter.Seq2[string, RuleTerms] {
	return func(yield func(string, RuleTerms) bool) {
		if c.Reconcile == nil {
			return
		}
		for i := range c.Reconcile.rules {
			if r := &c.Reconcile.rules[i]; !yield(r.name, r.terms()) {
				return
			}
		}
	}
}

func (c *Contract) rulesForSource(source string) []rule {
	switch {
	case source == string(events.MethodResubmitSameKey):
		return c.resubmitRules
	case source == string(events.MethodQuery) && c.Reconcile != nil:
		return c.Reconcile.rules
	case source == "webhook" && c.Webhook != nil:
		return c.Webhook.rules
	}
	return c.outcomes
}

// A loggedScope supplies only the variables of a [LoggedResponse].
type loggedScope struct {
	scope
	contract *Contract
	logged   LoggedResponse
	missed   bool // the current expression has read a variable that is not logged
}

// eval returns the value of p, or nil if p fails. The value is certain if p read only logged values.
func (s *loggedScope) eval(p *program) (value ref.Val, certain bool) {
	s.hasPayload = s.contract.Payload != PayloadProtected || p.readsOnlyFields(s.contract.Exposes)
	s.missed = false
	value, _, err := p.Eval(s)
	if err != nil {
		return nil, false
	}
	return value, !s.missed
}

// isCertainMatch reports whether r matches, whatever the response's headers and body are.
func (s *loggedScope) isCertainMatch(r rule) bool {
	if r.providerRef != nil || len(r.audit)+len(r.cleanup) > 0 {
		return false // the rule is skipped if one of these values is missing
	}
	match, certain := s.eval(r.when)
	return certain && match == types.True
}

// ResolveName returns the value of a variable, if the log contains it.
func (s *loggedScope) ResolveName(name string) (any, bool) {
	switch {
	case name == "resource":
		return s.logged.Resource, true
	// A custom adapter need not record the status, but zero is an ordinary exit code.
	case name == "response.status" && (s.logged.Status != 0 || s.contract.Kind == KindExec):
		return s.logged.Status, true
	case name == "payload" && s.hasPayload:
		if s.payload == nil {
			if p, err := ParsePayload(s.logged.Payload); err == nil {
				s.payload = s.contract.newScope(Input{Payload: p}).payload
			}
		}
		if s.payload != nil {
			return s.payload, true
		}
	}
	s.missed = true
	return nil, false
}
