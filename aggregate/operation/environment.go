package operation

import (
	"fmt"
	"slices"
	"sync"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/env"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/ext"
)

// Environments are the same for every contract, but for the names of its secrets. One
// takes longer to build than all expressions of a contract, and is as large, so each is
// built once in a process.

// environments holds a *cel.Env for each [view] that was asked for.
var environments sync.Map

// A view identifies an environment: the variables that it declares, and the version of the language.
type view struct {
	sight  sight
	format int
}

// clock names the functions whose results depend on tables of the machine.
var clock = []string{"getFullYear", "getMonth", "getDayOfYear", "getDate", "getDayOfMonth", "getDayOfWeek",
	"getHours", "getMinutes", "getSeconds", "getMilliseconds"}

// libraries holds the functions and limits of expressions for each log format, from format 1.
var libraries = [...]func() *cel.Env{
	sync.OnceValue(func() *cel.Env { return functions(1) }),
	sync.OnceValue(func() *cel.Env { return functions(2) }),
	sync.OnceValue(func() *cel.Env { return functions(3) }),
}

func functions(format int) *cel.Env {
	exact := format >= 2 // decimals are calculated exactly
	subset := env.NewLibrarySubset()
	for _, name := range clock {
		subset.AddExcludedFunctions(env.NewFunction(name))
	}
	for name := range arithmetic {
		subset.AddExcludedFunctions(env.NewFunction(name))
	}
	opts := []cel.EnvOption{
		cel.CustomTypeAdapter(adapter{}),
		cel.StdLib(cel.StdLibSubset(subset)),
		numbers(exact),
		ext.Strings(ext.StringsVersion(4)),
		cel.CrossTypeNumericComparisons(true),
		cel.ParserExpressionSizeLimit(maxExpression),
		cel.ParserRecursionLimit(maxNesting),
		cel.RegexProgramSizeLimit(maxRegexp),
	}
	if exact {
		subset.AddExcludedFunctions(env.NewFunction(overloads.TypeConvertString, env.NewOverload(overloads.DoubleToString, nil, nil)))
		opts = append(opts, written())
	}
	if format >= 3 {
		opts = append(opts, format3Library()...)
	}
	e, err := cel.NewCustomEnv(opts...)
	return must(e, err)
}

// environment declares what an expression with this sight sees, without secrets.
func environment(s sight, format int) *cel.Env {
	at := view{s, min(max(format, 1), len(libraries))}
	if e, ok := environments.Load(at); ok {
		return e.(*cel.Env)
	}
	var seen []cel.EnvOption
	declare := func(seeing sight, name string, t *cel.Type) {
		if s&seeing != 0 {
			seen = append(seen, cel.Variable(name, t))
		}
	}
	declare(seePayload, "payload", cel.DynType)
	declare(seePrecondition, "precondition", cel.DynType)
	declare(seeResource, "resource", cel.StringType)
	declare(seeBinding, "effect_id", cel.StringType)
	declare(seeBinding, "idempotency_key", cel.StringType)
	declare(seeProviderRef, "provider_ref", cel.StringType)
	declare(seeResponse, "response.status", cel.IntType)
	declare(seeResponse, "response.headers", cel.MapType(cel.StringType, cel.StringType))
	declare(seeResponse, "response.json", cel.DynType)
	declare(seeResponse, "response.text", cel.StringType)
	if at.format >= 3 {
		declare(seeReferences, "references", cel.MapType(cel.StringType, cel.MapType(cel.StringType, cel.DynType)))
		declare(seeSentAt, "sent_at", cel.TimestampType)
		declare(seeResponse, "response.xml", cel.DynType)
		declare(seeResponse, "response.links", cel.MapType(cel.StringType, cel.StringType))
	}
	if at.format >= 2 && s&seeResponse != 0 { // a page, or no body at all, does not show that a member is absent
		seen = append(seen, cel.EnableErrorOnBadPresenceTest(true))
	}
	e, err := libraries[at.format-1]().Extend(seen...)
	built, _ := environments.LoadOrStore(at, must(e, err))
	return built.(*cel.Env)
}

// withSecrets adds the secrets that one expression names.
func withSecrets(e *cel.Env, names []string) *cel.Env {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	seen := make([]cel.EnvOption, len(names))
	for i, name := range names {
		seen[i] = cel.Variable("secret."+name, cel.StringType)
	}
	extended, err := e.Extend(seen...)
	return must(extended, err)
}

func must(e *cel.Env, err error) *cel.Env {
	if err != nil {
		panic(fmt.Sprintf("operation: CEL environment: %v", err)) // a defect of the program
	}
	return e
}
