package audit

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// sourceOperator is the source of the evidence that an operator submits.
const sourceOperator = "operator"

// A verdict holds the values that a settlement, a completion or a contradiction draws from its
// evidence.
type verdict struct {
	evidence    *events.Evidence
	outcome     events.Outcome // empty if the event does not record it
	means       *events.Means  // nil if the event does not record it
	providerRef *string        // nil if the event does not record it
}

// A matchedRule is the name of a rule, and the status of the response that it matched.
type matchedRule struct {
	Name   string `json:"name"`
	Status int64  `json:"status"`
}

// costTerms describes the costs that a piece of evidence can state. It states nothing in any other
// unit.
type costTerms struct {
	exact events.Amounts // the amounts that it must state
	// open lists the units in which it can state any amount, or an invalid one. Every unit is open if
	// anyUnit is set.
	open    []events.Unit
	anyUnit bool
	invalid bool // it must state an invalid amount
}

func (t costTerms) isOpen(u events.Unit) bool { return t.anyUnit || slices.Contains(t.open, u) }

// checkVerdict checks that the rule that the evidence names can give the verdict, and returns the
// costs that the evidence can state. Evidence that names no rule comes from the ledger, an operator,
// the file adapter or a custom adapter.
func (a *Audit) checkVerdict(e *effectRecord, v verdict) (rule operation.RuleTerms, cost costTerms, named bool) {
	b, proof := &e.Prepared.Binding, v.evidence
	c := a.rules.lookupContract(b)
	if e.Conclusive != "" && e.Concluded.Name != "" {
		a.check(ruleContracts, e.Concluded == matchedRule{proof.Rule, proof.Status}, OutcomeUnfounded, "the evidence differs from that of "+
			"the reconciliation attempt that determined the outcome")
	}
	switch {
	case proof.Source == sourceOperator:
		a.check(ruleContracts, proof.Rule == "", OutcomeUnfounded, "an operator's evidence names one of the contract's rules")
		return rule, costTerms{anyUnit: a.head.Format >= 4}, false
	case c != nil && proof.Rule == "" && proof.SHA256 != "" && a.head.Format >= 4:
		return rule, a.checkUnnamedRule(c, v), false
	case c == nil || !isRuleName(proof.Rule):
		return rule, costTerms{anyUnit: true}, false
	}
	payload := e.Prepared.Payload
	if e.Prepared.PayloadRef != "" {
		payload = e.Prepared.Exposed
	}
	rule, found := c.RuleTerms(operation.LoggedResponse{Source: proof.Source, Rule: proof.Rule, Status: proof.Status, Resource: b.Resource, Payload: payload})
	require := func(ok bool, problem string) bool {
		a.checkLazy(ruleContracts, ok, OutcomeUnfounded, func() string { return "the evidence names the rule " + proof.Rule + ", " + problem })
		return ok
	}
	if !require(found, "but the contract has no such rule for the evidence's source") {
		return rule, costTerms{anyUnit: true}, false
	}
	require(!rule.Excluded, "which cannot be the first rule to match a response with the recorded status")
	if rule.NotFound {
		rule.Outcome = events.OutcomeNoEffect
		require(c.Reconcile.NotFoundIsConclusive && e.Completed == nil && !e.isAccepted(), `but "not found" proves nothing about this effect`)
		require(!a.wasSentBeforeClockConfirmed(e), "but the effect may have been sent under a wrong clock")
		asked := a.now
		if a.head.Format >= 4 {
			asked = e.Started
		}
		require(e.Claim == nil || e.Lost || asked >= e.Claimed.Add(c.Reconcile.SettlingWindow), "but the contract's settling window had not passed")
	}
	a.checkLazy(ruleContracts, v.outcome == rule.Outcome || v.outcome == "", OutcomeUnfounded, func() string {
		return fmt.Sprintf("the outcome is recorded as %q, but the rule %s gives %q", v.outcome, proof.Rule, rule.Outcome)
	})
	// effectd 0.1.0 took a program's output as proof of completion.
	require(v.means == nil || *v.means == rule.Means || a.head.Format < 2 && c.Kind == operation.KindExec, `which gives another value for "means"`)
	values, whole := parseNamedValues(proof.Named)
	if ref := v.providerRef; ref != nil {
		require(rule.HasProviderRef || *ref == "", "which gives no provider reference")
		require(!whole || *ref == values.ProviderRef || values.isEmpty() && rule.HasProviderRef && len(rule.Units) > 0, "but the provider reference is not the one in the evidence")
		// effectd 0.1.0 accepted an empty reference.
		require(!whole || *ref != "" || !rule.HasProviderRef || a.head.Format < 2, "which needs a provider reference")
	}
	return rule, a.checkNamedCost(proof.Rule, rule, values, whole), true
}

// checkUnnamedRule checks evidence that has a response's digest but no rule. Since log format 4, the
// ledger gives such a result of a custom adapter the rule "custom", so few cases remain.
func (a *Audit) checkUnnamedRule(c *contract, v verdict) costTerms {
	_, whole := parseNamedValues(v.evidence.Named) // the rule may have been dropped with the values
	isWrite := c.Kind == operation.KindFile && (v.outcome == events.OutcomeSucceeded || v.outcome == "")
	a.check(ruleContracts, !whole || isWrite || c.ReadOnly && v.outcome == events.OutcomeNoEffect, OutcomeUnfounded,
		"the outcome was drawn from a response, but the evidence names no rule that gives it")
	return costTerms{anyUnit: !whole}
}

// checkCitedReference checks that an operator's evidence shows the reference from its document,
// because a signature covers only the document.
func (a *Audit) checkCitedReference(proof *events.Evidence) {
	var document struct {
		Reference string `json:"reference"`
	}
	_ = json.Unmarshal(proof.Named, &document) // a malformed document cites nothing
	a.check(ruleDigests, document.Reference == "" || proof.Reference == "" || proof.Reference == document.Reference, DigestMismatch,
		"the evidence's reference is not the one in the evidence document")
}

// isRuleName reports whether name refers to a rule in a contract. A custom adapter can use other
// names.
func isRuleName(name string) bool {
	list, _, indexed := strings.Cut(name, "[")
	return indexed && slices.Contains([]string{"outcomes", "reconcile.rules", "reconcile.resubmit_rules", "webhook.rules"}, list)
}

// namedValues are the values that a rule extracted from a response. An invalid cost is a string or
// null.
type namedValues struct {
	ProviderRef string                     `json:"provider_ref"`
	Cost        map[events.Unit]events.Raw `json:"cost"`
}

func (n namedValues) isEmpty() bool { return n.ProviderRef == "" && len(n.Cost) == 0 }

// parseNamedValues parses an evidence's named values. They are not whole if they were replaced for
// their size, or if any part of them, which can be a member's name, was removed as a secret.
func parseNamedValues(named events.Raw) (values namedValues, whole bool) {
	if len(named) == 0 {
		return values, true
	}
	if bytes.Contains(named, []byte("[secret")) || json.Unmarshal(named, &values) != nil {
		return namedValues{}, false
	}
	return values, true
}

// checkNamedCost checks the costs in an evidence's named values against its rule, and returns the
// costs that the two allow.
func (a *Audit) checkNamedCost(name string, rule operation.RuleTerms, values namedValues, whole bool) costTerms {
	t, ok := costTerms{exact: events.Amounts{}}, true
	for u := range values.Cost {
		ok = ok && slices.Contains(rule.Units, u)
	}
	for _, u := range rule.Units {
		computed, fixed := rule.Cost[u]
		text, listed := values.Cost[u]
		var amount *int64
		valid := listed && json.Unmarshal(text, &amount) == nil && amount != nil
		switch {
		case fixed:
			t.exact[u], ok = computed, ok && (!listed || valid && *amount == computed)
		case valid:
			t.exact[u] = *amount
		case listed:
			t.invalid = true
		default:
			t.open = append(t.open, u)
		}
		// Named values are left out altogether if they are too large, which only invalid costs can be.
		if whole && !listed {
			t.invalid, ok = true, ok && values.isEmpty() && len(rule.Cost) < len(rule.Units)
		}
	}
	a.checkLazy(ruleBudget, ok, CostMismatch, func() string { return "the costs in the evidence are not ones that the rule " + name + " can give" })
	return t
}

// checkStatedCost checks a stated cost against the terms of its evidence. `invalid` is the event's
// cost_invalid member, or nil if the event has none.
func (a *Audit) checkStatedCost(stated events.Amounts, invalid *bool, t costTerms) {
	ok := invalid == nil || *invalid == t.invalid || *invalid && (t.anyUnit || len(t.open) > 0)
	for u, amount := range t.exact {
		got, listed := stated[u]
		ok = ok && listed && got == amount
	}
	for u, amount := range stated {
		_, exact := t.exact[u]
		ok = ok && (exact || t.isOpen(u)) && isAmount(amount) && u != operation.EffectsUnit
	}
	a.check(ruleBudget, ok, CostMismatch, "the stated cost is not one that the evidence and its rule can give")
}

// inferStatedCost returns the cost that evidence stated before log format 4, which does not record
// it. `total` is the effect's cost according to the event.
func inferStatedCost(t costTerms, total events.Amounts) events.Amounts {
	stated := events.Amounts{}
	for u, amount := range total {
		if t.isOpen(u) && u != operation.EffectsUnit {
			stated[u] = amount
		}
	}
	for u, amount := range t.exact {
		stated[u] = amount
	}
	return stated
}

func isAmount(n int64) bool { return 0 <= n && n <= events.MaxAmount }
