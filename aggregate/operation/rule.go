package operation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// A rule derives an outcome from a response.
type rule struct {
	name     string // key in the contract, such as "outcomes[0]"
	kind     ruleKind
	when     *program
	outcome  events.Outcome // empty if notFound is set
	means    events.Means
	notFound bool
	// inconclusive is true if a response that matches proves nothing. The outcome is then empty.
	inconclusive bool
	retry        bool
	expected     bool     // the outcome needs nobody's attention
	retryAfter   *program // nil if the rule does not set `retry_after`
	result       *program // nil if the rule does not set `result`
	providerRef  *program // nil if the rule does not set `provider_ref`
	cost         []costTerm
	audit        []requirement
	cleanup      []requirement

	testsOnlyForLack bool // of a query's failure; see the function
}

// A ruleKind identifies the kind of a rule: an outcome rule, a query rule or a webhook rule.
type ruleKind uint8

const (
	ruleOutcome ruleKind = iota
	ruleQuery            // can set `not_found` and read `provider_ref`
	ruleWebhook          // reads `request` instead of `response`, and can set `final`
)

func (c *compiler) parseRules(n *node, l *exprCompiler, set ruleKind) []rule {
	var out []rule
	for i, item := range c.parseListItems(n, maxListItems) {
		out = append(out, c.parseRule(item, fmt.Sprintf("%s[%d]", n.key, i), l, set))
	}
	return out
}

func (c *compiler) parseRule(n *node, name string, l *exprCompiler, set ruleKind) rule {
	keys := c.withFormat3Keys(c.withFormat2Keys([]string{"when", "outcome", "means", "provider_ref", "cost"}, "audit", "cleanup"), "retry", "result")
	keys, vars := c.withFormat6Keys(c.withFormat4Keys(keys, "retry_after"), "expected"), ruleVars
	if set == ruleQuery {
		keys, vars = append(keys, "not_found"), vars|queryVars
		if c.format >= 4 {
			vars |= varSentStatus
		}
	}
	if set == ruleWebhook {
		keys, vars = append(keys, "final"), contentVars|queryVars|varRequest
	}
	if set == ruleOutcome {
		keys = c.withFormat4Keys(keys, "inconclusive")
	}
	s := c.parseSection(n, keys...)
	out := rule{name: name, kind: set, when: c.compileExpression(s.requireField("when"), l, vars, boolKinds...)}
	if set == ruleQuery {
		out.notFound = c.parseBoolValue(s.get("not_found"))
	}
	if set == ruleOutcome && c.format >= 4 {
		out.inconclusive = c.parseBoolValue(s.get("inconclusive"))
	}
	if out.notFound || out.inconclusive {
		kind := "a not_found"
		if out.inconclusive {
			kind = "an inconclusive"
		}
		for _, key := range []string{"outcome", "means", "provider_ref", "cost", "audit", "cleanup", "retry", "retry_after", "result", "expected"} {
			extra, next := s.get(key), ""
			if extra == nil {
				continue
			}
			if out.notFound && key == "retry" {
				next = howToRetryAbsence
			}
			c.errorf(extra, "%s rule does not determine an outcome, so it cannot set %q%s", kind, key, next)
		}
		return out
	}
	out.outcome = c.parseOutcome(s.requireField("outcome"), set)
	if out.isReturn() {
		c.checkReturnRule(s)
	}
	if set == ruleQuery && (out.outcome == events.OutcomeFailed || out.outcome == events.OutcomeNoEffect) {
		out.testsOnlyForLack = testsOnlyForLack(s.get("when"))
	}
	out.means = c.parseMeans(s.get("means"), out.outcome)
	if set == ruleOutcome && c.acceptedOnly && out.means == events.MeansCompleted {
		out.means = events.MeansAccepted
		// An explicit `means: completed` is an error only in a proposed contract. In a registered
		// contract, it is silently treated as `accepted`.
		if means := s.get("means"); means != nil && c.proposed {
			c.errorf(means, "a program's output alone does not prove that the action completed; use \"means: accepted\", or "+
				"explain why the output is reliable in adapter.guarantees")
		}
	}
	out.providerRef = c.compileExpression(s.get("provider_ref"), l, vars, textKinds...)
	if cost := s.get("cost"); cost != nil {
		if out.outcome == events.OutcomeNoEffect {
			c.errorf(cost, "a no_effect rule cannot have a cost")
		}
		out.cost = c.compileCostTerms(cost, l, vars)
	}
	out.retry = c.parseBoolValue(s.get("retry"))
	if out.retry && out.outcome != events.OutcomeNoEffect && out.outcome != "" {
		c.errorf(s.get("retry"), "requires \"outcome: no_effect\", because only an effect that provably did not happen can be retried")
	}
	out.retryAfter = c.compileExpression(s.get("retry_after"), l, vars, types.DurationKind, types.TimestampKind)
	if after := s.get("retry_after"); after != nil && !out.retry {
		c.errorf(after, "this setting requires \"retry: true\"")
	}
	c.parseExpected(&out, s.get("expected"))
	out.result = c.compileExpression(s.get("result"), l, vars, jsonKinds...)
	c.parseRuleRequirements(&out, s, l, vars)
	if set == ruleWebhook {
		c.checkWebhookRule(&out, s)
	}
	return out
}

func (c *compiler) parseExpected(out *rule, n *node) {
	out.expected = c.parseBoolValue(n)
	switch {
	case !out.expected:
	case out.outcome == events.OutcomeSucceeded, out.outcome == events.OutcomePartial:
		c.errorf(n, "requires \"outcome: failed\" or \"outcome: no_effect\", because it states that nobody needs to hear of the refusal")
	case out.retry:
		c.errorf(n, "cannot be combined with \"retry: true\", because work that should be retried must not be left in silence")
	}
}

func (c *compiler) parseMeans(n *node, outcome events.Outcome) events.Means {
	if n == nil {
		if outcome == events.OutcomeSucceeded {
			return events.MeansCompleted
		}
		return ""
	}
	means := events.Means(c.parseEnumValue(n, string(events.MeansAccepted), string(events.MeansCompleted)))
	if outcome != "" && outcome != events.OutcomeSucceeded {
		c.errorf(n, "this setting is allowed only with \"outcome: succeeded\"")
	}
	return means
}

// Reconcile describes how to find out what happened to an effect whose outcome is unknown.
type Reconcile struct {
	Query                bool // the contract declares a query
	NotFoundIsConclusive bool
	SettlingWindow       time.Duration
	ResubmitSameKey      bool
	Auto                 bool
	// AutoFor is how long the ledger keeps polling for the outcome of a job that the service has
	// accepted. Zero disables polling.
	AutoFor time.Duration
	// ByCaller lets a producer settle an unknown effect whose action it has found.
	ByCaller bool
	// CheckIsConclusive lets a call's own producer settle it as `no_effect` if its search, which began
	// SettlingWindow after the call's end, has found nothing.
	CheckIsConclusive bool

	query *request
	rules []rule
}

// IsPaged reports whether the query can read several pages.
func (r *Reconcile) IsPaged() bool { return r.query != nil && r.query.next != nil }

// maxSettlingWindow is the upper limit for `settling_window`, which is the time that a service can
// take to make an effect visible to queries.
const maxSettlingWindow = 7 * 24 * time.Hour

const maxAutoReconcileDuration = 365 * 24 * time.Hour

func (c *compiler) parseReconcile(out *Contract, n *node, l *exprCompiler) {
	if n == nil {
		out.resubmitRules = defaultResubmitRules(out.outcomes)
		return
	}
	keys := []string{"query", "rules", "not_found_is_conclusive", "settling_window", "resubmit_same_key", "resubmit_rules", "auto"}
	s := c.parseSection(n, c.withFormat6Keys(c.withFormat3Keys(keys, "auto_for"), "by_caller")...)
	r := &Reconcile{
		NotFoundIsConclusive: c.parseBoolValue(s.get("not_found_is_conclusive")),
		SettlingWindow:       c.parseDurationValue(s.get("settling_window"), 0, maxSettlingWindow, 0),
		ResubmitSameKey:      c.parseBoolValue(s.get("resubmit_same_key")),
		Auto:                 c.parseBoolValue(s.get("auto")),
		AutoFor:              c.parseDurationValue(s.get("auto_for"), time.Second, maxAutoReconcileDuration, 0),
		rules:                c.parseRules(s.get("rules"), l, ruleQuery),
	}
	if q := s.get("query"); q != nil {
		r.Query = true
		r.query = c.parseReadRequest(q, l, queryVars|contentVars, out.Exposes, true, "GET", "HEAD", "POST")
		if len(r.rules) == 0 {
			s.requireField("rules")
		}
	}
	c.parseCallerReconcile(out, s, r)
	c.checkQueryDependentSettings(s, r)
	c.parseResubmission(out, s, r, l)
	out.Reconcile = r
}

// checkQueryDependentSettings reports an error for each setting that depends on `reconcile.query`
// if the contract does not declare a query.
func (c *compiler) checkQueryDependentSettings(s section, r *Reconcile) {
	if r.query != nil {
		return
	}
	if rules := s.get("rules"); rules != nil {
		c.errorf(rules, "this setting requires a query; declare one in reconcile.query")
	}
	if r.NotFoundIsConclusive {
		c.errorf(s.get("not_found_is_conclusive"), "this setting requires a query; declare one in reconcile.query")
	}
	if r.AutoFor > 0 {
		c.errorf(s.get("auto_for"), "this setting requires a query; declare one in reconcile.query")
	}
	if r.Auto {
		c.errorf(s.get("auto"), "this setting requires a query; declare one in reconcile.query")
	}
}

func (c *compiler) parseResubmission(out *Contract, s section, r *Reconcile, l *exprCompiler) {
	own := s.get("resubmit_rules")
	if r.ResubmitSameKey && (out.Idempotency == nil || !out.Idempotency.coversResubmission) {
		c.errorf(s.get("resubmit_same_key"), "this setting requires an \"idempotency\" section with %s",
			strings.Join([]string{"scope", "retention", "concurrent: true", "mismatch_rejected: true (or mismatch: rejected or replayed)"}, ", "))
	}
	if own == nil {
		out.resubmitRules = defaultResubmitRules(out.outcomes)
		return
	}
	if !r.ResubmitSameKey {
		c.errorf(own, "this setting requires \"resubmit_same_key: true\"")
	}
	out.resubmitRules = c.parseRules(own, l, ruleOutcome)
}

// defaultResubmitRules returns the rules to apply to the response to a resubmitted request. These
// are the outcome rules without the `no_effect` rules, because a rejection of the second request
// does not prove that the first one had no effect.
func defaultResubmitRules(outcomes []rule) []rule {
	var out []rule
	for _, r := range outcomes {
		if r.outcome != events.OutcomeNoEffect {
			out = append(out, r)
		}
	}
	return out
}

// allRules returns all of the contract's rules, including those for resubmissions, queries and
// webhooks. The result may contain duplicates.
func (c *Contract) allRules() []rule {
	lists := c.ruleLists()
	return slices.Concat(lists[:]...)
}

func (c *Contract) ruleLists() [4][]rule {
	lists := [4][]rule{c.outcomes, c.resubmitRules}
	if c.Reconcile != nil {
		lists[2] = c.Reconcile.rules
	}
	if c.Webhook != nil {
		lists[3] = c.Webhook.rules
	}
	return lists
}

// findRule returns the first match among [Contract.allRules], or nil, without copying the rules.
func (c *Contract) findRule(matches func(*rule) bool) *rule {
	for _, rules := range c.ruleLists() {
		for i := range rules {
			if matches(&rules[i]) {
				return &rules[i]
			}
		}
	}
	return nil
}

// RuleRetries reports whether the named rule, such as "outcomes[2]", sets `retry: true`.
func (c *Contract) RuleRetries(name string) bool {
	return c.findRule(func(r *rule) bool { return r.name == name && r.retry }) != nil
}

// RuleIsExpected reports whether the named rule sets `expected: true`.
func (c *Contract) RuleIsExpected(name string) bool {
	return c.findRule(func(r *rule) bool { return r.name == name && r.expected }) != nil
}

// CanConfirmJob reports whether a query or a webhook can prove that an accepted job has succeeded.
func (c *Contract) CanConfirmJob() bool {
	completes := func(r rule) bool { return r.means == events.MeansCompleted }
	if c.Reconcile != nil && slices.ContainsFunc(c.Reconcile.rules, completes) {
		return true
	}
	return c.Webhook != nil && slices.ContainsFunc(c.Webhook.rules, completes)
}

// StatedUnits returns the units for which the named rule states a cost.
func (c *Contract) StatedUnits(name string) (units []events.Unit) {
	if r := c.findRule(func(r *rule) bool { return r.name == name }); r != nil {
		for _, term := range r.cost {
			units = append(units, term.unit)
		}
	}
	return units
}

// HasResult reports whether any rule has a result expression, or the producer reports the result.
func (c *Contract) HasResult() bool {
	return c.Kind == KindCaller || c.findRule(func(r *rule) bool { return r.result != nil }) != nil
}
