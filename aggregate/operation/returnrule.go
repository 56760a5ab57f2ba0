package operation

import (
	"maps"
	"slices"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// This file has the rules with `outcome: returned`, and the setting `notice`.

const formatWithReturns = 9

func (r *rule) isReturn() bool { return r.outcome == events.OutcomeReturned }

// showsAction reports whether the rule claims that the service has performed the whole action.
func (r *rule) showsAction() bool { return r.outcome == events.OutcomeSucceeded || r.isReturn() }

// parseOutcome parses a rule's `outcome`.
func (c *compiler) parseOutcome(n *node, set ruleKind) events.Outcome {
	values := []string{"succeeded", "failed", "partial", "no_effect"}
	if n != nil && n.text == string(events.OutcomeReturned) && set == ruleOutcome {
		c.errorf(n, "only a rule of a webhook or a query can report a return; if the response shows that the action did not stand, use \"failed\"")
		return ""
	}
	if set != ruleOutcome && c.format >= formatWithReturns {
		values = append(values, string(events.OutcomeReturned))
	}
	return events.Outcome(c.parseEnumValue(n, values...))
}

func (c *compiler) checkReturnRule(s section) {
	if s.get("provider_ref") == nil {
		c.errorf(s.get("outcome"), "\"returned\" requires \"provider_ref\", the service's ID of the action that has come back")
	}
	if n := s.get("result"); n != nil {
		c.errorf(n, "a return has no result; remove this setting")
	}
	if n := s.get("expected"); c.parseBoolValue(n) {
		c.errorf(n, "cannot be combined with \"outcome: returned\", because returned work needs attention until it is continued or closed")
	}
}

// parseReturns parses `notice`, and checks the contract's rules for a return against its other sections.
func (c *compiler) parseReturns(out *Contract, s section) {
	out.Notice = c.parseBoolValue(s.get("notice"))
	if out.Notice && len(out.refs) == 0 {
		c.errorf(s.get("notice"), "a notice tells somebody about another effect, so its input needs a field with \"format: %s\"", effectRefFormatName)
	}
	out.hasReturnRule = out.findRule((*rule).isReturn) != nil
	nameless := out.findRule(func(r *rule) bool { return r.outcome == events.OutcomeSucceeded && r.providerRef == nil })
	if nameless != nil && out.Webhook.FindsReturnsByReference() {
		c.errorf(s.get("webhook").get("provider_ref"), "a return would find no effect that %s has settled, because that rule has no "+
			"\"provider_ref\"; add it, or identify the effect by \"key\"", nameless.name)
	}
	if out.hasReturnRule && out.ReadOnly {
		c.errorf(s.get("read_only"), "cannot be combined with \"outcome: returned\", because a read has nothing to undo")
	}
}

// checkReturns reports a rule that would take a payment for a return, or a return for a payment.
func (x *examiner) checkReturns(rules []rule, s sample) {
	for i := range rules {
		r := &rules[i]
		if !r.isReturn() {
			continue
		}
		if r.kind == ruleQuery && !r.when.readsBody() {
			x.addHazard(outcomeByDefault, r.name+".when", "the rule does not read the body, so it can take an action that stands for a "+
				"return, and let it be done twice", `name the state of a returned action, as in response.json.status == "returned"`)
		}
		for _, earlier := range rules[:i] {
			if earlier.outcome == events.OutcomeSucceeded && x.canBothMatch(earlier, *r, s) {
				x.addHazard(outcomeByDefault, earlier.name+".when", "the rule also matches what "+r.name+" takes for a return, and comes first, so "+
					"an action that has come back would count as done", "move "+r.name+" above this rule")
			}
		}
	}
}

// canBothMatch reports whether `first` matches a response that suits `second`, and also has what `first` looks for.
func (x *examiner) canBothMatch(first, second rule, s sample) bool {
	reads, own := x.findReads(x.find(first.name), s), x.findReads(x.find(second.name), s)
	reads.paths = append(reads.paths, own.paths...)
	maps.Copy(reads.equals, own.equals)
	maps.Copy(reads.hints, own.hints)
	return slices.ContainsFunc(reads.buildResponses([]any{"x1", int64(1), true}, []any{int64(200)}), func(a Response) bool {
		_, isFirst := x.match([]rule{first}, x.sampleScope(s, a))
		_, isSecond := x.match([]rule{second}, x.sampleScope(s, a))
		return isFirst && isSecond
	})
}

// HasReturnRule reports whether a webhook or a query can report a return.
func (c *Contract) HasReturnRule() bool { return c.hasReturnRule }

// QueryRuleNamesEffect reports whether the query, or the named rule of it, identifies the effect by its
// idempotency key or its ID. A header does not count, because it may only trace the request.
func (c *Contract) QueryRuleNamesEffect(name string) bool {
	r := c.findRule(func(r *rule) bool { return r.name == name && r.kind == ruleQuery })
	return r != nil && slices.ContainsFunc([]string{"idempotency_key", "effect_id"}, func(variable string) bool {
		q := c.Reconcile.query
		return q.url.readsPath(variable) || q.params.readsPath(variable) || q.body.readsPath(variable) || r.when.readsPath(variable)
	})
}

// MayReportReturn reports whether a rule for a return could match the request for some effect.
func (w *Webhook) MayReportReturn(r *WebhookRequest) bool {
	return slices.ContainsFunc(w.rules, func(one rule) bool { return one.isReturn() && one.mayMatch(r) })
}

// FindsReturnsByReference reports whether a webhook can report a return only for an effect with a provider
// reference. The receiver may be nil.
func (w *Webhook) FindsReturnsByReference() bool {
	return w.Proves(events.OutcomeReturned) && w.ByReference
}

func (r *rule) mayMatch(request *WebhookRequest) bool {
	v := &scope{response: &request.vars, collected: true}
	match, err := r.when.eval(v)
	needsEffect := err != nil && v.missed
	return match == types.True || needsEffect || v.abort.cause != ""
}

// alwaysMatches reports whether the rule matches the request, regardless of the effect.
func (r *rule) alwaysMatches(request *WebhookRequest) bool {
	v := &scope{response: &request.vars, collected: true}
	match, _ := r.when.eval(v)
	return match == types.True && !v.missed
}
