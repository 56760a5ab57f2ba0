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

// This file implements the [Examine] warnings about rules that may record a false outcome.

// checkAmbiguousStatuses warns about a rule that concludes no_effect from a status that a service
// may also return during or after the action.
func (x *examiner) checkAmbiguousStatuses(s sample) {
	for _, status := range []int64{408, 409, 500, 502, 503, 504} {
		if rule := x.noEffectRule(status, s); rule != "" {
			x.reportDoubt(rule+".when", fmt.Sprintf("the rule matches status %d, which a service can also return while or after it performs the "+
				"action; recording no_effect in that case would allow the action to be repeated", status),
				"remove that status from the rule, unless the service guarantees that it did nothing; without a matching rule, the effect stays unknown until "+
					"it is reconciled", true)
		}
	}
}

// checkRepeatedMethod warns about a rule that concludes no_effect from a 404 if the HTTP method is
// idempotent, because a proxy may repeat such a request. A rule that also requires a particular
// body is assumed to interpret the 404 correctly.
func (x *examiner) checkRepeatedMethod(s sample) {
	if x.send == nil || !slices.Contains([]string{"GET", "PUT", "DELETE"}, x.send.method) {
		return
	}
	for _, status := range []int64{404, 410} {
		if rule := x.noEffectRule(status, s); rule != "" {
			x.add(rule+".when", fmt.Sprintf("the rule records no_effect for status %d, but a proxy may retry a %s request, and the "+
				"retry can return %[1]d even though the first request took effect", status, x.send.method),
				"remove that status from the rule, so that the effect stays unknown until it is reconciled", true)
			return
		}
	}
}

// noEffectRule returns the name of the rule that concludes no_effect from the status code alone, or
// "" if there is none.
func (x *examiner) noEffectRule(status int64, s sample) string {
	if x.Kind != KindHTTP {
		return ""
	}
	if v, ok := x.Classify(Response{Status: status, Body: []byte("{}")}, x.input(s)); ok && v.Outcome == events.OutcomeNoEffect {
		return v.Rule
	}
	return ""
}

// checkListRule warns about a query rule that may match a list item belonging to another effect. A
// service that ignores the query's filter returns such items.
func (x *examiner) checkListRule(r *rule) {
	if r.notFound {
		return
	}
	const next = "select the list item that belongs to this effect, as in response.json.data.filter(item, item.key == " +
		"idempotency_key)[0]"
	providerRef := x.find(r.name + ".provider_ref")
	when := analyzeListUse(x.find(r.name+".when"), providerRef)
	for _, key := range slices.Sorted(maps.Keys(r.terms())) {
		use := analyzeListUse(x.find(r.name+"."+key), nil)
		if key == "result" && !identifiesEffect(r.when) { // a result does not affect the outcome
			continue
		}
		when.any = when.any || use.any && !identifiesEffect(r.terms()[key])
		if use.indexed && when.searched && !when.indexed && identifiesEffect(r.when) {
			x.add(r.name+"."+key, "the expression selects a list item by index, so it may read a different item from the one "+
				"that the \"when\" condition matched", next, true)
		}
	}
	// A provider_ref that selects the effect's item also acts as a condition, because the rule does
	// not match without a provider reference (O9).
	if when.any && !identifiesEffect(r.when) && !identifiesEffect(r.providerRef) {
		x.add(r.name+".when", "the rule reads the outcome from a list without checking idempotency_key, effect_id or provider_ref, "+
			"so it may match another effect's item if the service ignores the query's filter", next, true)
	}
}

func identifiesEffect(p *program) bool {
	return p.reads("idempotency_key") || p.reads("effect_id") || p.reads("provider_ref")
}

// A listUse describes how an expression uses the lists in a response.
type listUse struct {
	any      bool
	searched bool // the list is searched by a macro such as exists or filter
	indexed  bool // the list is indexed by position, without being filtered first
}

// analyzeListUse determines how the expression in n uses lists. If `scalar` is not nil, it is an
// expression whose value is known not to be a list.
func analyzeListUse(n, scalar *node) (use listUse) {
	tree := parseExpression(n)
	if tree == nil {
		return use
	}
	var scalarPath []any
	if other := parseExpression(scalar); other != nil {
		scalarPath = newReadSet().path(other.Expr())
	}
	inBody := func(e ast.Expr) bool {
		p := newReadSet().path(e)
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

// parseExpression returns the syntax tree of the expression in n, or nil if there is none.
func parseExpression(n *node) *ast.AST {
	if n == nil {
		return nil
	}
	parsed, issues := environment(ruleVars, events.NewestLogFormat).Parse(n.text)
	if issues.Err() != nil {
		return nil
	}
	return parsed.NativeRep()
}
