package operation

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/effectd/effectd/events"
)

// Bounds of one expression and of one evaluation (O7).
const (
	maxExpression = 4096    // code points
	maxNesting    = 64      // of one expression
	maxEvalCost   = 100_000 // CEL cost units
	maxEvalMemory = 8 << 20 // bytes
	maxRegexp     = 2000    // size of a compiled regular expression
	maxFiller     = 64      // bytes of a constant that is repeated
)

// sight is the set of variables that an expression may see.
type sight uint16

const (
	seePayload      sight = 1 << iota // payload
	seePrecondition                   // precondition
	seeResource                       // resource
	seeBinding                        // effect_id, idempotency_key
	seeProviderRef                    // provider_ref
	seeResponse                       // response.status, .headers, .json, .text
	seeSecrets                        // secret.NAME
	seeReferences                     // references, since format 3
	seeSentAt                         // sent_at, since format 3
)

// What expressions see in each place.
const (
	seeInBound   = seePayload | seeReferences
	seeInTarget  = seeInBound | seeResource | seeBinding
	seeInQuery   = seeInTarget | seeProviderRef | seeSentAt
	seeInContent = seeInTarget | seePrecondition
	seeInRule    = seeInContent | seeResponse
	seeInPreview = seeInBound | seeResource | seePrecondition // it is read before there is a binding
)

// language compiles the expressions of one contract; it knows its secrets.
type language struct {
	secrets       []string
	proposed      bool           // not in the log yet
	format        int            // of the log that holds it, or will
	refs          []string       // payload fields that name effects
	referenceUses []referenceUse // of all expressions so far
	// sampled holds the expressions that use precondition or references. Samples of those
	// variables are built from them.
	sampled []string
}

// program is a compiled expression and what it uses.
type program struct {
	cel.Program
	secrets []string // names, as used
	fields  []string // top-level payload fields, as used
	whole   bool     // uses payload other than by field name
	swells  bool     // repeats text that is not a short constant
	uses    []variableUse
	// convert is set since format 3, where the result may be an optional or a timestamp. If
	// convertDeep is set, a list or map in the result may contain one.
	convert, convertDeep bool
}

// check parses and type-checks an expression. The program that it returns describes the expression
// but cannot be evaluated yet.
func (l *language) check(source string, s sight) (*program, *cel.Ast, *cel.Env, error) {
	if by := commentIn(source); by != "" && l.proposed {
		return nil, nil, nil, errors.New(behind(by))
	}
	e := environment(s, l.format)
	parsed, issues := e.Parse(source)
	if err := issueError(issues); err != nil {
		return nil, nil, nil, err
	}
	p := &program{uses: variableUses(parsed.NativeRep())}
	p.walk(parsed.NativeRep().Expr())
	if err := l.checkSecrets(p.secrets, s); err != nil {
		return nil, nil, nil, err
	}
	if p.swells {
		return nil, nil, nil, fmt.Errorf("CEL: what replace and join put in is a constant of at most %d bytes", maxFiller)
	}
	if len(p.secrets) > 0 {
		e = withSecrets(e, p.secrets)
	}
	if l.format >= 3 {
		allowNull(parsed.NativeRep())
	}
	checked, issues := e.Check(parsed)
	return p, checked, e, issueError(issues)
}

// compile checks an expression against the variables it may use and the kinds of result it may
// have. The error is addressed to the author of the file.
func (l *language) compile(source string, s sight, results ...types.Kind) (*program, error) {
	p, checked, e, err := l.check(source, s)
	if err != nil {
		return nil, err
	}
	if err := l.noteReferences(p.uses); err != nil {
		return nil, err
	}
	if p.reads("precondition") || p.reads("references") {
		l.sampled = append(l.sampled, source)
	}
	result := checked.OutputType()
	if p.convert = l.format >= 3; p.convert {
		result = plainType(result)
		for _, t := range checked.NativeRep().TypeMap() {
			p.convertDeep = p.convertDeep || plainType(t) != t
		}
	}
	if kind := result.Kind(); kind != types.DynKind && !slices.Contains(results, kind) {
		return nil, fmt.Errorf("CEL: gives %s, which cannot be used here", checked.OutputType())
	}
	p.Program, err = e.Program(checked, cel.CostLimit(maxEvalCost), cel.MemoryLimit(maxEvalMemory),
		cel.EvalOptions(cel.OptOptimize), cel.CustomDecoratorV2(orderLiterals))
	if err != nil {
		return nil, fmt.Errorf("CEL: %w", err)
	}
	return p, nil
}

// commentIn finds a comment of an expression that goes on where people see the next line.
func commentIn(source string) (by string) {
	for i := 0; i < len(source); i++ {
		if c := source[i]; c == '"' || c == '\'' {
			i += max(0, stringLength(source[i:], isRaw(source[:i]))-1)
		} else if strings.HasPrefix(source[i:], "//") {
			comment, _, _ := strings.Cut(source[i:], "\n")
			if by := events.Swallowed(comment); by != "" {
				return by
			}
			i += len(comment)
		}
	}
	return ""
}

func (l *language) checkSecrets(names []string, s sight) error {
	for _, name := range names {
		switch {
		case s&seeSecrets == 0:
			return fmt.Errorf("it uses a secret, and secrets can stand in headers and body only")
		case name == "":
			return fmt.Errorf("write secret.NAME")
		case !slices.Contains(l.secrets, name):
			return fmt.Errorf("secret %s is not declared in secrets", name)
		}
	}
	return nil
}

func issueError(issues *cel.Issues) error {
	if issues == nil || len(issues.Errors()) == 0 {
		return nil
	}
	first := issues.Errors()[0]
	message := strings.TrimSpace(strings.ReplaceAll(first.Message, "\n", " "))
	if is := events.Lookalike(message); is != "" {
		message += "; " + is
	}
	if column := first.Location.Column(); column >= 0 {
		return fmt.Errorf("CEL: %s (character %d)", message, column+1)
	}
	return fmt.Errorf("CEL: %s", message)
}

// eval answers with a value that is not an error.
func (p *program) eval(v *scope) (ref.Val, error) {
	out, _, err := p.Eval(v)
	if err != nil {
		return nil, err
	}
	if out == nil || types.IsUnknownOrError(out) {
		return nil, fmt.Errorf("no value")
	}
	if p.convert {
		out = plainValue(out, p.convertDeep)
	}
	return out, nil
}

// walk notes the secrets and the payload fields that an expression names.
func (p *program) walk(e ast.Expr) {
	switch e.Kind() {
	case ast.IdentKind:
		switch identifier(e) {
		case "payload":
			p.whole = true
		case "secret":
			p.secrets = append(p.secrets, "")
		}
	case ast.SelectKind:
		p.walkMember(e.AsSelect().Operand(), e.AsSelect().FieldName())
	case ast.CallKind:
		call := e.AsCall()
		if args := call.Args(); call.FunctionName() == "_[_]" && len(args) == 2 && args[1].Kind() == ast.LiteralKind {
			if name, ok := args[1].AsLiteral().(types.String); ok {
				p.walkMember(args[0], string(name))
				return
			}
		}
		if operand, name, optional := selection(e); optional && operand.Kind() == ast.IdentKind && identifier(operand) == "payload" {
			p.fields = append(p.fields, name)
			return
		}
		if call.IsMemberFunction() {
			p.walk(call.Target())
			p.swells = p.swells || swells(call)
		}
		p.walkAll(call.Args()...)
	case ast.ListKind:
		p.walkAll(e.AsList().Elements()...)
	case ast.MapKind:
		for _, entry := range e.AsMap().Entries() {
			p.walkAll(entry.AsMapEntry().Key(), entry.AsMapEntry().Value())
		}
	case ast.StructKind:
		for _, f := range e.AsStruct().Fields() {
			p.walk(f.AsStructField().Value())
		}
	case ast.ComprehensionKind:
		c := e.AsComprehension()
		p.walkAll(c.IterRange(), c.AccuInit(), c.LoopCondition(), c.LoopStep(), c.Result())
	}
}

// swells reports a call whose result may be as large as one input times another
// before any limit is asked.
func swells(call ast.CallExpr) bool {
	args := call.Args()
	filler := map[string]int{"replace": 1, "join": 0}
	i, repeats := filler[call.FunctionName()]
	if !repeats || i >= len(args) {
		return false
	}
	if args[i].Kind() != ast.LiteralKind {
		return true
	}
	s, ok := args[i].AsLiteral().(types.String)
	return !ok || len(s) > maxFiller
}

func (p *program) walkAll(es ...ast.Expr) {
	for _, e := range es {
		p.walk(e)
	}
}

func (p *program) walkMember(operand ast.Expr, name string) {
	if operand.Kind() == ast.IdentKind {
		switch identifier(operand) {
		case "payload":
			p.fields = append(p.fields, name)
			return
		case "secret":
			p.secrets = append(p.secrets, name)
			return
		}
	}
	p.walk(operand)
}

func identifier(e ast.Expr) string { return strings.TrimPrefix(e.AsIdent(), ".") }
