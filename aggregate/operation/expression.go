package operation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"

	"github.com/effectd/effectd/events"
)

// Limits on the size of an expression and on the resources used to evaluate it (invariant O7).
const (
	maxExpressionLen = 4096    // code points
	maxNesting       = 64      // nesting depth
	maxEvalCost      = 100_000 // CEL cost units
	maxEvalMemory    = 8 << 20 // bytes
	maxRegexpSize    = 2000    // size of a compiled regular expression
	// maximum length in bytes of the replacement in `replace` or the separator in `join`
	maxRepeatedConstantLen = 64
)

// Limits for an expression that reads a response. The cost allows several passes over the densest
// body of 1 MiB, and the memory limit covers the largest message of an MCP server.
const (
	maxResponseEvalCost   = 10_000_000
	maxResponseEvalMemory = 32 << 20
	maxResponseDepth      = 10_000 // the limit of the JSON decoder
	// A loop's values are measured only at this interval, because measuring a growing list in every
	// iteration takes quadratic time.
	responseSampleInterval = 1 << 14
)

var responseSizeCalculator = types.NewSizeCalculator(types.SizeCalculatorMaxDepth(2*maxResponseDepth+maxNesting),
	types.SizeCalculatorMaxTraversal(maxResponseEvalMemory))

// deepSizeCalculator computes the size of a value, so that the memory limit can be enforced. It is
// used in log format 3 and later. CEL's default calculator treats any value nested more than five
// levels deep as too large, but earlier formats still use it so that their behavior does not change
// (invariant O11).
var deepSizeCalculator = types.NewSizeCalculator(types.SizeCalculatorMaxDepth(events.MaxDepth + maxNesting))

// A varSet is the set of variables that an expression may use.
type varSet uint16

const (
	varPayload      varSet = 1 << iota // payload
	varPrecondition                    // precondition
	varResource                        // resource
	varBinding                         // effect_id, idempotency_key
	varProviderRef                     // provider_ref
	varResponse                        // response.status, .headers, .json, .text
	varSecrets                         // secret.NAME
	varReferences                      // `references` (log format 3 and later)
	varSentAt                          // `sent_at` (log format 3 and later)
	// varRequest provides a webhook's `request.headers`, `request.json` and `request.text`. It is
	// available in log format 3 and later.
	varRequest
	varSentStatus // `sent_status` (log format 4 and later)
)

// The variables that are available in each part of a contract.
const (
	payloadVars = varPayload | varReferences
	targetVars  = payloadVars | varResource | varBinding
	queryVars   = targetVars | varProviderRef | varSentAt
	contentVars = targetVars | varPrecondition
	ruleVars    = contentVars | varResponse
	// A preview runs before the effect has a binding, so it cannot use `effect_id` or
	// `idempotency_key`.
	previewVars = payloadVars | varResource | varPrecondition
)

// An exprCompiler compiles the CEL expressions in a single contract.
type exprCompiler struct {
	secrets  []string
	proposed bool // the contract has not been registered yet
	// format version of the log that contains, or will contain, the contract
	format        int
	refs          []string       // payload fields that refer to effects
	referenceUses []referenceUse // collected from all expressions compiled so far
	// sampled lists the expressions that use the `precondition` or `references` variable. Sample
	// values for both variables are derived from these expressions.
	sampled []string
}

// A program is a compiled expression, with a summary of the variables that it uses.
type program struct {
	cel.Program
	// large returns the same program with the limits for a response. It is nil if the expression
	// cannot read a response. Program keeps the ordinary limits, on which the verification of old
	// logs depends.
	large            func() (cel.Program, error)
	secrets          []string // names of the secrets that the expression uses
	fields           []string // top-level payload fields that the expression uses
	usesWholePayload bool     // uses `payload` without selecting a field
	// the expression repeats a long or non-constant string, so its result can be very large
	canBlowUp bool
	uses      []variableUse
	// convert is true if the result might be an optional or a timestamp, and therefore needs to be
	// converted to a JSON value. This can happen only in log format 3 and later. convertDeep is
	// true if such values might also be nested inside lists or maps.
	convert, convertDeep bool
	selection            fieldSelection // zero unless the whole expression is one
}

// check parses and type-checks an expression. The returned program describes the expression but
// cannot be evaluated yet.
func (l *exprCompiler) check(source string, s varSet) (*program, *cel.Ast, *cel.Env, error) {
	if by := findFalseLineBreak(source); by != "" && l.proposed {
		return nil, nil, nil, errors.New(falseLineBreakMessage(by))
	}
	e := cachedEnv(s, l.format)
	parsed, issues := e.Parse(source)
	if err := issuesToError(issues); err != nil {
		return nil, nil, nil, err
	}
	p := &program{uses: findVariableUses(parsed.NativeRep())}
	p.walk(parsed.NativeRep().Expr())
	if err := l.checkSecrets(p.secrets, s); err != nil {
		return nil, nil, nil, err
	}
	if p.canBlowUp {
		return nil, nil, nil, fmt.Errorf("CEL: the replacement in replace() and the separator in join() must be constants of "+
			"at most %d bytes", maxRepeatedConstantLen)
	}
	if len(p.secrets) > 0 {
		e = withSecrets(e, p.secrets)
	}
	if l.format >= 3 {
		wrapNullsInDyn(parsed.NativeRep())
	}
	checked, issues := e.Check(parsed)
	return p, checked, e, issuesToError(issues)
}

// compile compiles an expression, and checks that it uses only the variables in s and returns one
// of the given result kinds. Error messages are written for the contract's author.
func (l *exprCompiler) compile(source string, s varSet, results ...types.Kind) (*program, error) {
	p, checked, e, err := l.check(source, s)
	if err != nil {
		return nil, err
	}
	if err := l.recordReferenceUses(p.uses); err != nil {
		return nil, err
	}
	if p.readsPath("precondition") || p.readsPath("references") {
		l.sampled = append(l.sampled, source)
	}
	result := checked.OutputType()
	wantsTime := slices.Contains(results, types.TimestampKind)
	p.convert = l.format >= 3 && !wantsTime
	if p.convert {
		result = plainType(result)
		for _, t := range checked.NativeRep().TypeMap() {
			p.convertDeep = p.convertDeep || plainType(t) != t
		}
	}
	if kind := result.Kind(); kind != types.DynKind && !slices.Contains(results, kind) {
		if wantsTime {
			return nil, fmt.Errorf(`CEL: the result has type %s, but must be a duration or a timestamp, such as duration("30s")`, result)
		}
		return nil, fmt.Errorf("CEL: the result has type %s, which cannot be used here", checked.OutputType())
	}
	options := programOptions(maxEvalCost, maxEvalMemory)
	if l.format >= 3 {
		options = append(options, cel.MemoryTracking(types.MemoryTrackerSizeCalculator(deepSizeCalculator)))
		p.selection = parseFieldSelection(source)
	}
	p.Program, err = e.Program(checked, options...)
	if err != nil {
		return nil, fmt.Errorf("CEL: %w", err)
	}
	if s&(varResponse|varRequest) != 0 {
		p.large = sync.OnceValues(func() (cel.Program, error) { return l.compileLarge(source, s) })
	}
	return p, nil
}

func programOptions(cost uint64, memory uint32) []cel.ProgramOption {
	return []cel.ProgramOption{cel.CostLimit(cost), cel.MemoryLimit(memory), cel.EvalOptions(cel.OptOptimize), cel.CustomDecoratorV2(orderMapLiterals)}
}

// compileLarge compiles a valid expression again, with the limits for a response.
func (l *exprCompiler) compileLarge(source string, s varSet) (cel.Program, error) {
	_, checked, e, err := l.check(source, s)
	if err != nil {
		return nil, err
	}
	return e.Program(checked, append(programOptions(maxResponseEvalCost, maxResponseEvalMemory), cel.MemoryTracking(
		types.MemoryTrackerSizeCalculator(responseSizeCalculator), types.MemoryTrackerSampleInterval(responseSampleInterval)))...)
}

// isOverLimit reports whether an evaluation failed because of a limit. CEL has no error type for
// the size of a regular expression.
func isOverLimit(err error) bool {
	return errors.As(err, new(interpreter.EvalCancelledError)) || strings.HasPrefix(err.Error(), "regex program size")
}

// findFalseLineBreak describes the first character in a CEL comment that looks like a line break
// but does not end the comment. It returns "" if there is no such character.
func findFalseLineBreak(source string) (by string) {
	for i := 0; i < len(source); i++ {
		if c := source[i]; c == '"' || c == '\'' {
			i += max(0, stringLiteralLen(source[i:], hasRawPrefix(source[:i]))-1)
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

func (l *exprCompiler) checkSecrets(names []string, s varSet) error {
	for _, name := range names {
		switch {
		case s&varSecrets == 0:
			return fmt.Errorf("secrets can only be used in a request's headers and body")
		case name == "":
			return fmt.Errorf("a secret must be referenced as secret.NAME")
		case !slices.Contains(l.secrets, name):
			return fmt.Errorf("secret %s is not declared in \"secrets\"", name)
		}
	}
	return nil
}

func issuesToError(issues *cel.Issues) error {
	if issues == nil || len(issues.Errors()) == 0 {
		return nil
	}
	first := issues.Errors()[0]
	message := strings.TrimSpace(strings.ReplaceAll(first.Message, "\n", " "))
	if is := events.Lookalike(message); is != "" {
		message += "; " + is
	}
	if _, token, ok := strings.Cut(message, "token recognition error at: '"); ok && strings.HasPrefix(token, "$") {
		message += "; write the expression without ${…}"
	} else if ok && strings.HasPrefix(token, "=") {
		message += "; use == to compare values"
	}
	if column := first.Location.Column(); column >= 0 {
		return fmt.Errorf("CEL: %s (character %d)", message, column+1)
	}
	return fmt.Errorf("CEL: %s", message)
}

// eval evaluates the program. It returns CEL error values as Go errors. It sets v.abort if it
// fails because of a limit, or because it depends on a part of the response that has no value.
func (p *program) eval(v *scope) (ref.Val, error) {
	v.defect, v.hasPayload = "", v.exposes != nil && p.readsOnlyFields(v.exposes)
	if out := p.selection.read(v); out != nil {
		return out, nil
	}
	out, _, err := p.Eval(v)
	if err != nil && p.large != nil && isOverLimit(err) {
		if large, invalid := p.large(); invalid == nil {
			out, _, err = large.Eval(v)
		}
	}
	if err != nil {
		if v.defect != "" {
			v.abort = abort{cause: "reads " + v.defect, byBody: true}
		} else if isOverLimit(err) {
			v.abort = abort{cause: "exceeded the evaluation limits"}
		}
		return nil, err
	}
	if out == nil || types.IsUnknownOrError(out) {
		return nil, fmt.Errorf("the expression did not produce a value")
	}
	if p.convert {
		out = toPlainValue(out, p.convertDeep)
	}
	return out, nil
}

// readsOnlyFields reports whether p reads no more of the payload than the named fields.
func (p *program) readsOnlyFields(names []string) bool {
	return !p.usesWholePayload && !slices.ContainsFunc(p.fields, func(field string) bool { return !slices.Contains(names, field) })
}

// walk records the secrets and payload fields that an expression uses.
func (p *program) walk(e ast.Expr) {
	switch e.Kind() {
	case ast.IdentKind:
		switch identName(e) {
		case "payload":
			p.usesWholePayload = true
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
		if operand, name, optional := splitFieldSelection(e); optional && operand.Kind() == ast.IdentKind && identName(operand) == "payload" {
			p.fields = append(p.fields, name)
			return
		}
		if call.IsMemberFunction() {
			p.walk(call.Target())
			p.canBlowUp = p.canBlowUp || mayExpandQuadratically(call)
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

// mayExpandQuadratically reports whether the size of a call's result can be as large as the product
// of the sizes of its inputs. Such calls are dangerous because CEL allocates the result before it
// checks any limits.
func mayExpandQuadratically(call ast.CallExpr) bool {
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
	return !ok || len(s) > maxRepeatedConstantLen
}

func (p *program) walkAll(es ...ast.Expr) {
	for _, e := range es {
		p.walk(e)
	}
}

func (p *program) walkMember(operand ast.Expr, name string) {
	if operand.Kind() == ast.IdentKind {
		switch identName(operand) {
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

func identName(e ast.Expr) string { return strings.TrimPrefix(e.AsIdent(), ".") }
