package operation

import (
	"encoding/json"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

// An answer has no schema. What its rules read of it says what it may look like.

// reads are the places of a variable that expressions read, and what they compare them
// with.
type reads struct {
	paths   [][]any // each of names and indexes
	equals  map[string][]any
	unbound map[string][]any // variables of a comprehension, and what they stand for
	known   map[string]any   // values of variables, such as idempotency_key
}

func (r *reads) in(source string) {
	if tree := parseExpression(&node{text: source}); tree != nil {
		r.walk(tree.Expr())
	}
}

// path is the place that an expression names; nil if it names none.
func (r *reads) path(e ast.Expr) []any {
	switch e.Kind() {
	case ast.IdentKind:
		if of, ok := r.unbound[identifier(e)]; ok {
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
		if args := call.Args(); selects && args[1].Kind() == ast.LiteralKind {
			if of := r.path(args[0]); of != nil {
				return append(slices.Clip(of), args[1].AsLiteral().Value())
			}
		}
	case ast.ComprehensionKind:
		if c := e.AsComprehension(); isFilter(c) {
			return r.path(c.IterRange())
		}
	}
	return nil
}

// isFilter reports whether c is the expansion of the macro filter, whose step is
// `condition ? result + [item] : result`.
func isFilter(c ast.ComprehensionExpr) bool {
	step := c.LoopStep().AsCall()
	if step.FunctionName() != operators.Conditional {
		return false
	}
	sum := step.Args()[1].AsCall().Args()
	return len(sum) == 2 && sum[1].AsList().Size() == 1 && sum[1].AsList().Elements()[0].AsIdent() == c.IterVar()
}

func (r *reads) walk(e ast.Expr) {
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
		r.compared(call)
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
			r.unbound[c.IterVar()] = append(slices.Clip(of), int64(0))
		} else {
			r.unbound[c.IterVar()] = nil
		}
		r.unbound[c.AccuVar()] = nil
		r.walk(c.LoopStep())
		r.walk(c.Result())
	}
}

// compared notes what would make a comparison true.
func (r *reads) compared(call ast.CallExpr) {
	args := call.Args()
	if len(args) != 2 {
		return
	}
	for i, side := range args {
		p, other := r.path(side), args[1-i]
		if p == nil {
			continue
		}
		key := keyOf(p)
		switch call.FunctionName() {
		case operators.Equals:
			r.equals[key] = append(r.equals[key], literal(other)...)
			if value, ok := r.known[other.AsIdent()]; ok {
				r.equals[key] = append(r.equals[key], value)
			}
		case operators.In:
			if i == 0 && other.Kind() == ast.ListKind {
				for _, item := range other.AsList().Elements() {
					r.equals[key] = append(r.equals[key], literal(item)...)
				}
			}
		}
	}
}

func literal(e ast.Expr) []any {
	if e.Kind() != ast.LiteralKind {
		return nil
	}
	if v, err := nativeOf(e.AsLiteral()); err == nil && e.AsLiteral() != types.NullValue {
		return []any{v}
	}
	return nil
}

func keyOf(path []any) string {
	b, _ := json.Marshal(path)
	return string(b)
}

// made is a JSON value that has all places below a path; what is compared with something
// is that, and every other one the filler.
func (r *reads) made(filler any, below ...any) any {
	var root any
	for _, p := range r.paths {
		if len(p) < len(below) || keyOf(p[:len(below)]) != keyOf(below) {
			continue
		}
		value := filler
		if wanted := r.equals[keyOf(p)]; len(wanted) > 0 {
			value = wanted[0]
		}
		root = put(root, p[len(below):], value, filler)
	}
	return root
}

// put sets a place of a JSON value, unless there is something with members already.
func put(at any, path []any, value, filler any) any {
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
		m[step] = put(m[step], path[1:], value, filler)
		return m
	case int64:
		l, ok := at.([]any)
		if !ok || len(l) == 0 {
			l = []any{nil}
		}
		l[0] = put(l[0], path[1:], value, filler) // as good as any other
		for int64(len(l)) <= min(step, 16) {
			l = append(l, l[0])
		}
		return l
	}
	return at
}
