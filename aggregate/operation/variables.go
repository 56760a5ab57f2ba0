package operation

import (
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

// A variableUse is one place where an expression reads a variable, such as payload.items.
type variableUse struct {
	path        []string // the variable name, followed by the selected field names
	optional    bool     // the last field is selected with .? or [?]
	tested      bool     // the last field is used only as the argument of has()
	conditional bool     // whether this use is evaluated depends on the input
}

// findVariableUses lists the uses of variables in a parsed expression. It omits comprehension
// variables, even if they shadow another variable.
func findVariableUses(tree *ast.AST) (uses []variableUse) {
	for _, e := range ast.MatchDescendants(ast.NavigateAST(tree), ast.KindMatcher(ast.IdentKind)) {
		if isLoopVariable(e) {
			continue
		}
		use := variableUse{path: []string{identName(e)}, conditional: isConditional(e)}
		for parent, ok := e.Parent(); ok; parent, ok = e.Parent() {
			operand, name, optional := splitFieldSelection(parent)
			if operand == nil || operand.ID() != e.ID() {
				break
			}
			use.path = append(use.path, name)
			if len(use.path) <= referenceDepth {
				use.optional = optional || use.optional && len(use.path) > 2
				use.tested = parent.Kind() == ast.SelectKind && parent.AsSelect().IsTestOnly()
			}
			e = parent
		}
		uses = append(uses, use)
	}
	return uses
}

// referenceDepth is the number of elements in a path of the form `references.MEMBER.result`. The
// boolean fields of a variableUse describe only that many elements of its path, and ignore any
// deeper ones.
const referenceDepth = 3

// isConditional reports whether the evaluation of e might be skipped. That is the case if e is
// inside a conditional branch, a loop body, a fallback value, or an operand of `&&` or `||`.
func isConditional(e ast.NavigableExpr) bool {
	for parent, ok := e.Parent(); ok; parent, ok = e.Parent() {
		if parent.Kind() == ast.ComprehensionKind && e.ID() != parent.AsComprehension().IterRange().ID() {
			return true
		}
		switch call := parent.AsCall(); call.FunctionName() {
		case operators.LogicalAnd, operators.LogicalOr:
			return true
		case operators.Conditional:
			if e.ID() != call.Args()[0].ID() {
				return true
			}
		case "or", "orValue":
			if e.ID() != call.Target().ID() {
				return true
			}
		}
		e = parent
	}
	return false
}

func isLoopVariable(ident ast.NavigableExpr) bool {
	name, e := ident.AsIdent(), ident
	for parent, ok := e.Parent(); ok; parent, ok = e.Parent() {
		if parent.Kind() == ast.ComprehensionKind {
			loop := parent.AsComprehension()
			inside := e.ID() != loop.IterRange().ID() && e.ID() != loop.AccuInit().ID()
			if inside && (name == loop.IterVar() || name == loop.AccuVar()) {
				return true
			}
		}
		e = parent
	}
	return false
}

// splitFieldSelection splits a field selection into its operand and field name. It recognizes the
// forms `x.name`, `x["name"]`, `x.?name` and `x[?"name"]`. For any other expression, the returned
// operand is nil.
func splitFieldSelection(e ast.Expr) (operand ast.Expr, name string, optional bool) {
	if e.Kind() == ast.SelectKind {
		return e.AsSelect().Operand(), e.AsSelect().FieldName(), false
	}
	if e.Kind() != ast.CallKind {
		return nil, "", false
	}
	function, args := e.AsCall().FunctionName(), e.AsCall().Args()
	optional = function == operators.OptSelect || function == operators.OptIndex
	if (optional || function == operators.Index) && args[1].Kind() == ast.LiteralKind {
		if name, ok := args[1].AsLiteral().(types.String); ok {
			return args[0], string(name), optional
		}
	}
	return nil, "", false
}

// readsPath reports whether the expression uses the variable or field at the given path. It returns
// false for a nil program.
func (p *program) readsPath(path ...string) bool {
	if p == nil {
		return false
	}
	for _, use := range p.uses {
		if len(use.path) >= len(path) && slices.Equal(use.path[:len(path)], path) {
			return true
		}
	}
	return false
}

// readsPath reports whether any expression in the template uses the variable or field at the given
// path.
func (t *template) readsPath(path ...string) bool {
	return t != nil && slices.ContainsFunc(t.parts, func(p templatePart) bool { return p.program.readsPath(path...) })
}

// readsPath reports whether the URL, a header or the body uses the variable or field at the given
// path.
func (r *request) readsPath(path ...string) bool {
	return r.url.readsPath(path...) || r.params.readsPath(path...) || r.body.readsPath(path...) ||
		slices.ContainsFunc(r.headers, func(h header) bool { return h.value.readsPath(path...) })
}

// collectVariableUses returns every variable reference in the request's URL, headers and body.
func (r *request) collectVariableUses() (all []variableUse) {
	add := func(p *program) {
		if p != nil {
			all = append(all, p.uses...)
		}
	}
	templates := []*template{r.url}
	for _, h := range r.headers {
		templates = append(templates, h.value)
	}
	for _, t := range templates {
		if t != nil {
			for _, p := range t.parts {
				add(p.program)
			}
		}
	}
	add(r.params)
	add(r.body)
	return all
}
