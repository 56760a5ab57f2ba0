package operation

import (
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
	if out.hasReturnRule && out.ReadOnly {
		c.errorf(s.get("read_only"), "cannot be combined with \"outcome: returned\", because a read has nothing to undo")
	}
}

// HasReturnRule reports whether a webhook or a query can report a return.
func (c *Contract) HasReturnRule() bool { return c.hasReturnRule }

// QueryRuleNamesEffect reports whether the query, or the named rule of it, identifies the effect by its
// idempotency key or its ID.
func (c *Contract) QueryRuleNamesEffect(name string) bool {
	r := c.findRule(func(r *rule) bool { return r.name == name && r.kind == ruleQuery })
	return r != nil && slices.ContainsFunc([]string{"idempotency_key", "effect_id"}, func(variable string) bool {
		return c.Reconcile.query.readsPath(variable) || r.when.readsPath(variable)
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
