package operation

import (
	"maps"
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// checkListRule reports a query rule that could match a list item that belongs to a different effect.
// This can happen if the service ignores the query's filter and returns unrelated items.
func (x *examiner) checkListRule(r *rule, s sample) {
	if r.notFound || r.testsOnlyForLack { // an unrelated item only keeps such a rule from matching
		return
	}
	const inCondition = "search for this effect's item, and test its state in the same call, as in response.json.data.exists(item, item.key == idempotency_key)"
	const inValue = "select the list item that belongs to this effect, as in response.json.data.filter(item, item.key == idempotency_key)[0]."
	providerRef := x.find(r.name + ".provider_ref")
	when := analyzeListUse(x.find(r.name+".when"), providerRef)
	for _, key := range slices.Sorted(maps.Keys(r.expressionsByKey())) {
		use := analyzeListUse(x.find(r.name+"."+key), nil)
		// the `result` expression does not affect the outcome
		if key == "result" && !identifiesEffect(r.when) {
			continue
		}
		if !identifiesEffect(r.expressionsByKey()[key]) {
			when.lists = append(when.lists, use.lists...)
		}
		if len(use.indexed) > 0 && len(when.searched) > 0 && len(when.indexed) == 0 && identifiesEffect(r.when) {
			member := "id"
			if strings.HasPrefix(key, "cost.") {
				member = "amount"
			}
			x.addHazard(listWithoutKey, r.name+"."+key, "the expression selects a list item by index, so it may not select the item that matched "+
				"the \"when\" condition", inValue+member)
		}
	}
	if slices.ContainsFunc(when.indexed, func(list string) bool { return slices.Contains(when.searched, list) }) && identifiesEffect(r.when) {
		x.addHazard(listWithoutKey, r.name+".when", "the condition searches a list, but also selects an item by index, which may "+
			"belong to another effect", inCondition)
	}
	// The rule is safe if the `provider_ref` expression selects this effect's item. That expression acts
	// as an additional condition, because the rule matches only if it produces a provider reference
	// (invariant O9).
	if x.canTakeOtherItem(r, when.lists, s) {
		x.addHazard(listWithoutKey, r.name+".when", "the rule reads the outcome from a list without requiring an item with this idempotency_key, effect_id or "+
			"provider_ref; if the service ignores the query's filter, the rule can record the outcome of another effect's item", inCondition)
	}
}

func identifiesEffect(p *program) bool {
	return p.readsPath("idempotency_key") || p.readsPath("effect_id") || p.readsPath("provider_ref")
}

// A listUse describes how an expression uses the lists in a response.
type listUse struct {
	lists    [][]any  // the paths of all that may hold the results of a search
	searched []string // the lists that are searched by a macro such as exists or filter
	indexed  []string // the lists that are indexed by position, without being filtered first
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
		return len(p) >= 2 && p[0] == "response" && (p[1] == "json" || p[1] == "xml") && pathKey(p) != pathKey(scalarPath) && mayHoldResults(p)
	}
	note := func(e ast.Expr) {
		if inBody(e) {
			use.lists = append(use.lists, newReadSet().resolvePath(e))
		}
	}
	ast.PreOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() == ast.ComprehensionKind && inBody(e.AsComprehension().IterRange()) {
			note(e.AsComprehension().IterRange())
			use.searched = append(use.searched, pathKey(newReadSet().resolvePath(e.AsComprehension().IterRange())))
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
				note(args[0])
				if args[0].Kind() != ast.ComprehensionKind {
					use.indexed = append(use.indexed, pathKey(newReadSet().resolvePath(args[0])))
				}
			}
		case "size":
			note(args[0])
		case operators.Equals, operators.NotEquals:
			if slices.ContainsFunc(args, func(arg ast.Expr) bool { return arg.Kind() == ast.ListKind }) {
				note(args[0])
				note(args[1])
			}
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
