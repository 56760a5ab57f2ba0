package operation

import (
	"fmt"
	"maps"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// This file contains the checks that [Examine] uses to warn about rules that could record the wrong
// outcome.

// checkAmbiguousStatuses warns if a rule records `no_effect` or `failed` for an ambiguous HTTP status,
// such as 500. A service can return such a status even if it has already started or finished the action.
func (x *examiner) checkAmbiguousStatuses(s sample) {
	if x.Kind != KindHTTP {
		return
	}
	for _, status := range []int64{408, 409, 424, 444, 460, 499, 500, 501, 502, 503, 504} {
		v, matches := x.Classify(Response{Status: status, Body: []byte("{}")}, x.sampleInput(s))
		isNotDone := v.Outcome == events.OutcomeNoEffect || v.Outcome == events.OutcomeFailed
		if matches && isNotDone {
			x.reportProblem(v.Rule+".when", fmt.Sprintf("the rule matches status %d, but a service can return this status even "+
				"if the action is in progress or has finished; recording %s would then allow the action to be repeated", status, v.Outcome),
				"remove this status from the rule unless the service guarantees that the action was not performed; if no "+
					"rule matches, the effect stays unknown until it is reconciled", true)
		}
	}
}

// checkRetryAfter warns if a rule's `retry_after` gives only values that are not delays. The type
// checker cannot tell, because a member of a response has no static type.
func (x *examiner) checkRetryAfter(r *rule, responses []Response, s sample) {
	if r.retryAfter == nil {
		return
	}
	isDelay := func(a Response) bool {
		v, err := r.retryAfter.eval(x.sampleScope(s, a))
		return err == nil && (v.Type() == types.DurationType || v.Type() == types.TimestampType)
	}
	if !slices.ContainsFunc(responses, isDelay) {
		x.reportProblem(r.name+".retry_after", "the value is not a duration or a timestamp, so it delays nothing",
			`convert it, as in duration(string(response.json.wait) + "s")`, true)
	}
}

// checkListRule warns if a query rule could match a list item that belongs to a different effect.
// This can happen if the service ignores the query's filter and returns unrelated items.
func (x *examiner) checkListRule(r *rule) {
	if r.notFound {
		return
	}
	const next = "select the list item that belongs to this effect, as in response.json.data.filter(item, item.key == " +
		"idempotency_key)[0]"
	providerRef := x.find(r.name + ".provider_ref")
	when := analyzeListUse(x.find(r.name+".when"), providerRef)
	for _, key := range slices.Sorted(maps.Keys(r.expressionsByKey())) {
		use := analyzeListUse(x.find(r.name+"."+key), nil)
		// the `result` expression does not affect the outcome
		if key == "result" && !identifiesEffect(r.when) {
			continue
		}
		when.any = when.any || use.any && !identifiesEffect(r.expressionsByKey()[key])
		if use.indexed && when.searched && !when.indexed && identifiesEffect(r.when) {
			x.add(r.name+"."+key, "the expression selects a list item by index, so it may not select the item that matched "+
				"the \"when\" condition", next, true)
		}
	}
	// Do not warn if the `provider_ref` expression selects this effect's item. That expression acts
	// as an additional condition, because the rule matches only if it produces a provider reference
	// (invariant O9).
	if when.any && !identifiesEffect(r.when) && !identifiesEffect(r.providerRef) {
		x.add(r.name+".when", "the rule reads the outcome from a list without checking idempotency_key, effect_id or "+
			"provider_ref; if the service ignores the query's filter, the rule may match an item that belongs to another effect", next, true)
	}
}

func identifiesEffect(p *program) bool {
	return p.readsPath("idempotency_key") || p.readsPath("effect_id") || p.readsPath("provider_ref")
}

// A listUse describes how an expression uses the lists in a response.
type listUse struct {
	any      bool
	searched bool // the list is searched by a macro such as exists or filter
	indexed  bool // the list is indexed by position, without being filtered first
}

// analyzeListUse determines how the expression in n uses the lists in a response. The optional
// `scalar` argument is an expression that is known not to evaluate to a list, so uses of that value
// are ignored.
func analyzeListUse(n, scalar *node) (use listUse) {
	tree := parseExpression(n)
	if tree == nil {
		return use
	}
	var scalarPath []any
	if other := parseExpression(scalar); other != nil {
		scalarPath = newReadSet().resolvePath(other.Expr())
	}
	inBody := func(e ast.Expr) bool {
		p := newReadSet().resolvePath(e)
		return len(p) >= 2 && p[0] == "response" && (p[1] == "json" || p[1] == "xml") && pathKey(p) != pathKey(scalarPath)
	}
	ast.PreOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() == ast.ComprehensionKind && inBody(e.AsComprehension().IterRange()) {
			use.any, use.searched = true, true
		}
		if e.Kind() != ast.CallKind {
			return
		}
		args := e.AsCall().Args()
		if e.AsCall().IsMemberFunction() {
			args = append([]ast.Expr{e.AsCall().Target()}, args...)
		}
		switch function := e.AsCall().FunctionName(); function {
		case operators.Index, operators.OptIndex, "first", "last":
			byName := len(args) == 2 && args[1].Kind() == ast.LiteralKind && args[1].AsLiteral().Type() == types.StringType
			if !byName && inBody(args[0]) {
				use.any = true
				use.indexed = use.indexed || args[0].Kind() != ast.ComprehensionKind
			}
		case "size":
			use.any = use.any || inBody(args[0])
		case operators.Equals, operators.NotEquals:
			use.any = use.any || slices.ContainsFunc(args, inBody) &&
				slices.ContainsFunc(args, func(arg ast.Expr) bool { return arg.Kind() == ast.ListKind })
		}
	}))
	return use
}

// parseExpression returns the syntax tree of the expression in n. It returns nil if n is nil or
// cannot be parsed.
func parseExpression(n *node) *ast.AST {
	if n == nil {
		return nil
	}
	parsed, issues := cachedEnv(ruleVars, events.NewestLogFormat).Parse(n.text)
	if issues.Err() != nil {
		return nil
	}
	return parsed.NativeRep()
}
