package operation

import (
	"encoding/json"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

// A response has no schema, so its shape is inferred from the fields that the rules read.

// A readSet records the paths that expressions read, and the values with which those paths are
// compared.
type readSet struct {
	paths    [][]any // each path is a list of field names and indexes
	equals   map[string][]any
	loopVars map[string][]any // path that each comprehension variable refers to
	known    map[string]any   // values of variables, such as idempotency_key
	hints    map[string]any   // for each path, a value of the type that the operator requires
	absent   map[string]bool  // paths that occur in !has(…)
}

func (r *readSet) addSource(source string) {
	if tree := parseExpression(&node{text: source}); tree != nil {
		r.walk(tree.Expr())
	}
}

// path returns the path that an expression selects, or nil if it is not a selection.
func (r *readSet) path(e ast.Expr) []any {
	switch e.Kind() {
	case ast.IdentKind:
		if of, ok := r.loopVars[identifier(e)]; ok {
			return of
		}
		return []any{identifier(e)}
	case ast.SelectKind:
		if of := r.path(e.AsSelect().Operand()); of != nil {
			return append(slices.Clip(of), e.AsSelect().FieldName())
		}
	case ast.CallKind:
		call := e.AsCall()
		selects := slices.Contains([]string{operators.Index, operators.OptIndex, operators.OptSelect}, call.FunctionName())
		if call.FunctionName() == "orValue" && call.IsMemberFunction() {
			return r.path(call.Target())
		}
		if args := call.Args(); call.FunctionName() == "children" && len(args) == 2 && args[1].Kind() == ast.LiteralKind {
			if of := r.path(args[0]); of != nil {
				return append(slices.Clip(of), args[1].AsLiteral().Value())
			}
		}
		if args := call.Args(); selects {
			var step any = int64(0) // a computed index, such as size(list) - 1
			if args[1].Kind() == ast.LiteralKind {
				step = args[1].AsLiteral().Value()
			} else if args[1].AsCall().FunctionName() != operators.Subtract {
				return nil
			}
			if of := r.path(args[0]); of != nil {
				return append(slices.Clip(of), step)
			}
		}
	case ast.ComprehensionKind:
		if c := e.AsComprehension(); isFilter(c) {
			return r.path(c.IterRange())
		}
	}
	return nil
}

// isFilter reports whether c is the expansion of the `filter` macro, whose loop step is `condition
// ? result + [item] : result`.
func isFilter(c ast.ComprehensionExpr) bool {
	step := c.LoopStep().AsCall()
	if step.FunctionName() != operators.Conditional {
		return false
	}
	sum := step.Args()[1].AsCall().Args()
	return len(sum) == 2 && sum[1].AsList().Size() == 1 && sum[1].AsList().Elements()[0].AsIdent() == c.IterVar()
}

func (r *readSet) walk(e ast.Expr) {
	if p := r.path(e); p != nil {
		r.paths = append(r.paths, p)
	}
	switch e.Kind() {
	case ast.SelectKind:
		r.walk(e.AsSelect().Operand())
	case ast.CallKind:
		call := e.AsCall()
		if call.IsMemberFunction() {
			r.walk(call.Target())
		}
		for _, arg := range call.Args() {
			r.walk(arg)
		}
		r.recordComparison(call)
		r.recordHints(call)
	case ast.ListKind:
		for _, item := range e.AsList().Elements() {
			r.walk(item)
		}
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			r.walk(entry.AsMapEntry().Value())
		}
	case ast.ComprehensionKind:
		c := e.AsComprehension()
		r.walk(c.IterRange())
		if of := r.path(c.IterRange()); of != nil {
			r.loopVars[c.IterVar()] = append(slices.Clip(of), int64(0))
		} else {
			r.loopVars[c.IterVar()] = nil
		}
		r.loopVars[c.AccuVar()] = nil
		r.walk(c.LoopStep())
		r.walk(c.Result())
	}
}

// recordComparison records the values that would make a comparison true.
func (r *readSet) recordComparison(call ast.CallExpr) {
	args := call.Args()
	if len(args) != 2 {
		return
	}
	for i, side := range args {
		p, other := r.path(side), args[1-i]
		if p == nil {
			continue
		}
		key := pathKey(p)
		switch call.FunctionName() {
		case operators.Equals:
			r.equals[key] = append(r.equals[key], r.constant(other)...)
		case operators.In:
			if i == 0 && other.Kind() == ast.ListKind {
				for _, item := range other.AsList().Elements() {
					r.equals[key] = append(r.equals[key], literal(item)...)
				}
			}
		}
	}
}

// recordHints records operand values for which the call evaluates to true without an error.
func (r *readSet) recordHints(call ast.CallExpr) {
	note := func(e ast.Expr, value any) {
		if p := r.path(e); p != nil && !isPresenceTest(e) {
			r.hints[pathKey(p)] = value
		}
	}
	args := call.Args()
	if len(args) == 0 {
		return
	}
	switch call.FunctionName() {
	case operators.Conditional:
		note(args[0], true)
	case operators.LogicalAnd, operators.LogicalOr:
		note(args[0], true)
		note(args[1], true)
	case operators.LogicalNot:
		note(args[0], false)
		if isPresenceTest(args[0]) {
			r.absent[pathKey(r.path(args[0]))] = true
		}
	case operators.Add:
		if slices.ContainsFunc(args, isConcatenation) {
			note(args[0], "x1")
			note(args[1], "x1")
		}
	case "contains", "startsWith", "endsWith":
		for _, value := range r.constant(args[0]) {
			note(call.Target(), value)
		}
	case "encode", "decode": // base64 and url
		note(args[0], "eDE=")
	}
}

func isPresenceTest(e ast.Expr) bool { return e.Kind() == ast.SelectKind && e.AsSelect().IsTestOnly() }

// isConcatenation reports whether e is a string literal, or a sum that contains one.
func isConcatenation(e ast.Expr) bool {
	if e.Kind() == ast.LiteralKind {
		return e.AsLiteral().Type() == types.StringType
	}
	return e.AsCall().FunctionName() == operators.Add && slices.ContainsFunc(e.AsCall().Args(), isConcatenation)
}

// constant returns the value of a literal or of a scalar in a known variable. It returns nil for
// any other expression.
func (r *readSet) constant(e ast.Expr) []any {
	var value any = r.known
	for _, step := range r.path(e) {
		members, _ := value.(map[string]any)
		name, _ := step.(string)
		value = members[name]
	}
	switch value.(type) {
	case string, int64, float64, bool:
		return []any{value}
	default:
		return literal(e)
	}
}

func literal(e ast.Expr) []any {
	if e.Kind() != ast.LiteralKind {
		return nil
	}
	if v, err := toNative(e.AsLiteral()); err == nil && e.AsLiteral() != types.NullValue {
		return []any{v}
	}
	return nil
}

func pathKey(path []any) string {
	b, _ := json.Marshal(path)
	return string(b)
}

// sampleValue builds a JSON value that contains every recorded path under the given prefix. A path
// that is compared with a constant is set to that constant, and any other path is set to the filler
// value.
func (r *readSet) sampleValue(filler any, below ...any) any {
	var root any
	for _, p := range r.paths {
		if len(p) < len(below) || pathKey(p[:len(below)]) != pathKey(below) {
			continue
		}
		value := filler
		if hint, ok := r.hints[pathKey(p)]; ok {
			value = hint
		} else if r.absent[pathKey(p)] && len(p) > len(below) && len(r.equals[pathKey(p)]) == 0 {
			p, value = p[:len(p)-1], map[string]any{}
		}
		if wanted := r.equals[pathKey(p)]; len(wanted) > 0 {
			value = wanted[0]
		}
		root = setPath(root, p[len(below):], value, filler)
	}
	return root
}

// setPath stores value at path and returns the updated root. It overwrites only nil and filler
// values.
func setPath(at any, path []any, value, filler any) any {
	if len(path) == 0 {
		if at != nil && at != filler {
			return at
		}
		return value
	}
	switch step := path[0].(type) {
	case string:
		m, ok := at.(map[string]any)
		if !ok {
			m = map[string]any{}
		}
		m[step] = setPath(m[step], path[1:], value, filler)
		return m
	case int64:
		l, ok := at.([]any)
		if !ok || len(l) == 0 {
			l = []any{nil}
		}
		l[0] = setPath(l[0], path[1:], value, filler) // any index will do
		for int64(len(l)) <= min(step, 16) {
			l = append(l, l[0])
		}
		return l
	}
	return at
}
