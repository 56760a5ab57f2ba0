package policy

import (
	"math"
	"math/big"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"

	"github.com/effectd/effectd/events"
)

// requestViews holds the two forms in which a policy evaluates a request: one with the strings
// exactly as they were sent, and one with normalized strings. The second form is created only if
// normalization changes a string in the policy or in the request.
type requestViews struct {
	literal, folded *requestEnv
	hasUnnormalized bool // whether the policy contains a string that is not in normalized form
}

func newViews(r *Request, folds bool) *requestViews {
	return &requestViews{literal: newEnv(r, &converter{}), hasUnnormalized: folds}
}

// forEach calls f with the literal view of the request and then, if f returns true, with the
// normalized view. The normalized view is skipped if all the strings that the policy has read are
// already normalized.
func (r *requestViews) forEach(f func(*requestEnv) bool) {
	if f(r.literal) && (r.hasUnnormalized || r.literal.conv.differs) {
		if r.folded == nil {
			r.folded = newEnv(r.literal.request, &converter{folded: true})
		}
		f(r.folded)
	}
}

// A requestEnv gives policy conditions access to a request while they are being evaluated.
type requestEnv struct {
	request                        *Request
	conv                           *converter
	principal, role, tenant        types.EntityUID
	principalUID, action, resource types.Value
	// lacks reports whether the operation's schema rules out the given payload field.
	lacks func(field string) bool
	// free reports whether the operation never incurs a cost in the given unit.
	free   func(unit string) bool
	folded bool // whether strings are normalized (invariant P8)
	// context is the complete context record. It is built only when a condition reads the record as
	// a whole, which is rare.
	context types.Value
	// cache holds the context fields that have been converted so far. A nil value means that the
	// field is absent.
	cache map[types.String]types.Value
}

func newEnv(r *Request, as *converter) *requestEnv {
	q := &requestEnv{
		request: r, conv: as, lacks: r.Context.Lacks, free: r.Context.Free, folded: as.folded,
		action:   types.NewEntityUID(typeAction, types.String(r.Action)),
		resource: types.NewEntityUID(typeOperation, types.String(r.Operation)),
	}
	q.principal, q.role, q.tenant = principalAndParents(r)
	q.principalUID = q.principal
	return q
}

// fullContext returns the whole context record.
func (e *requestEnv) fullContext() types.Value {
	if e.context == nil {
		e.context = e.conv.convertContext(&e.request.Context)
	}
	return e.context
}

// contextField returns one field of the context, or false if the field is absent. Fields are
// converted lazily, because most conditions read only one or two.
func (e *requestEnv) contextField(name types.String) (types.Value, bool) {
	if all, ok := e.context.(types.Record); ok {
		return all.Get(name)
	}
	v, seen := e.cache[name]
	if !seen {
		v = e.conv.convertContextField(&e.request.Context, name)
		if e.cache == nil {
			e.cache = map[types.String]types.Value{}
		}
		e.cache[name] = v
	}
	return v, v != nil
}

// contextFields lists the fields of the context record.
var contextFields = [...]types.String{"target", "task", "version", "max_cost", "auth", "payload", "supports", "subject"}

func (cv *converter) convertContext(c *Context) types.Record {
	all := make(types.RecordMap, len(contextFields))
	for _, name := range contextFields {
		if v := cv.convertContextField(c, name); v != nil {
			all[name] = v
		}
	}
	return types.NewRecord(all)
}

// convertContextField converts the named context field to a Cedar value. It returns nil if the
// field is absent.
func (cv *converter) convertContextField(c *Context, name types.String) types.Value {
	switch name {
	case "target":
		return cv.convertTarget(c.Target)
	case "task":
		return cv.convertString(string(c.Task))
	case "version":
		return types.Long(c.Version)
	case "max_cost":
		costs := make(types.RecordMap, len(c.MaxCost))
		for unit, amount := range c.MaxCost {
			costs[types.String(unit)] = types.Long(amount)
		}
		return types.NewRecord(costs)
	case "auth":
		return types.NewRecord(types.RecordMap{"source": types.String(c.Auth.Source), "strength": types.String(c.Auth.Strength)})
	case "payload":
		return cv.convertRecord(c.Fields())
	case "supports":
		supports := make([]types.Value, len(c.Supports))
		for i, g := range c.Supports {
			supports[i] = types.String(g)
		}
		return types.NewSet(supports...)
	case "subject":
		if c.Subject != "" {
			return cv.convertString(c.Subject)
		}
	}
	return nil
}

func (cv *converter) convertTarget(s string) types.String {
	seen := cv.convertString(s)
	if folded := normalizeTarget(s); folded != s {
		cv.differs = true
		if cv.folded {
			return types.String(folded)
		}
	}
	return seen
}

// A converter converts request values to Cedar values. If `folded` is set, it also normalizes
// strings.
type converter struct {
	folded  bool
	differs bool // whether any of the input strings differed from its normalized form
}

func (cv *converter) convertString(s string) types.String {
	if isPlainASCII(s) {
		return types.String(s)
	}
	folded := normalizeText(s)
	cv.differs = cv.differs || folded != s
	if cv.folded {
		return types.String(folded)
	}
	return types.String(s)
}

// convertValue converts a decoded JSON value to a Cedar value. It returns false if v is null or is
// not a JSON value.
func (cv *converter) convertValue(v any) (types.Value, bool) {
	switch v := v.(type) {
	case bool:
		return types.Boolean(v), true
	case string:
		return cv.convertString(v), true
	case int64:
		return types.Long(v), true
	case float64:
		return numberFromFloat(v)
	case []any:
		items := make([]types.Value, 0, len(v))
		for _, item := range v {
			if value, ok := cv.convertValue(item); ok {
				items = append(items, value)
			}
		}
		return types.NewSet(items...), true
	case map[string]any:
		return cv.convertRecord(v), true
	default:
		return nil, false
	}
}

func (cv *converter) convertRecord(m map[string]any) types.Record {
	out := make(types.RecordMap, len(m))
	for name, v := range m {
		if value, ok := cv.convertValue(v); ok {
			out[types.String(name)] = value
		}
	}
	return types.NewRecord(out)
}

// numberFromFloat converts f to a Cedar number, using the shortest decimal representation of f.
func numberFromFloat(f float64) (types.Value, bool) {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return nil, false
	}
	if f == math.Trunc(f) && math.Abs(f) <= float64(events.MaxAmount) {
		return types.Long(f), true
	}
	digits := formatDecimal(f)
	if d, err := types.ParseDecimal(digits); err == nil {
		return d, true
	}
	exact, ok := new(big.Rat).SetString(digits)
	return bigNumber{text(events.CanonicalOf(f)), exact}, ok
}

// hasUnnormalizedString reports whether normalization changes any string in a policy.
func hasUnnormalizedString(tree *ast.Policy) bool {
	found := false
	forEachString(tree, func(s string) { found = found || normalizeText(s) != s })
	return found
}

// forEachString calls f for every string literal and pattern in the conditions of a policy.
func forEachString(tree *ast.Policy, f func(string)) {
	for _, c := range tree.Conditions {
		ast.Inspect(ast.NewNode(c.Body), func(n ast.IsNode) bool {
			switch n := n.(type) {
			case ast.NodeValue:
				if s, ok := n.Value.(types.String); ok {
					f(string(s))
				}
			case ast.NodeTypeLike:
				for _, s := range patternLiterals(n.Value) {
					f(s)
				}
			default: // other kinds of node contain no strings of their own
			}
			return true
		})
	}
}
