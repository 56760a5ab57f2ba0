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

// CEL environments are expensive: building one takes longer than compiling all of a contract's
// expressions, and uses just as much memory. Since the only difference between contracts is the
// names of their secrets, each environment is built once per process and then shared.

// environments caches a *cel.Env for each [envKey].
var environments sync.Map

// An envKey identifies an environment by its variables and its language version.
type envKey struct {
	vars   varSet
	format int
}

// timeZoneFunctions lists the functions whose results depend on the machine's time zone database.
var timeZoneFunctions = []string{"getFullYear", "getMonth", "getDayOfYear", "getDate", "getDayOfMonth", "getDayOfWeek",
	"getHours", "getMinutes", "getSeconds", "getMilliseconds"}

// baseEnvs holds one base CEL environment per log format, with format 1 at index 0. A base
// environment defines the available functions and the limits on expressions.
var baseEnvs = [...]func() *cel.Env{
	sync.OnceValue(func() *cel.Env { return newBaseEnv(1) }),
	sync.OnceValue(func() *cel.Env { return newBaseEnv(2) }),
	sync.OnceValue(func() *cel.Env { return newBaseEnv(3) }),
}

func newBaseEnv(format int) *cel.Env {
	exact := format >= 2 // whether decimal arithmetic is exact
	subset := env.NewLibrarySubset()
	for _, name := range timeZoneFunctions {
		subset.AddExcludedFunctions(env.NewFunction(name))
	}
	for name := range operatorsByName {
		subset.AddExcludedFunctions(env.NewFunction(name))
	}
	opts := []cel.EnvOption{
		cel.CustomTypeAdapter(orderedMapAdapter{}),
		cel.StdLib(cel.StdLibSubset(subset)),
		arithmeticOperators(exact),
		ext.Strings(ext.StringsVersion(4)),
		cel.CrossTypeNumericComparisons(true),
		cel.ParserExpressionSizeLimit(maxExpressionLen),
		cel.ParserRecursionLimit(maxNesting),
		cel.RegexProgramSizeLimit(maxRegexpSize),
	}
	if exact {
		subset.AddExcludedFunctions(env.NewFunction(overloads.TypeConvertString, env.NewOverload(overloads.DoubleToString, nil, nil)))
		opts = append(opts, decimalToStringOption())
	}
	if format >= 3 {
		opts = append(opts, format3Library()...)
	}
	e, err := cel.NewCustomEnv(opts...)
	return mustEnv(e, err)
}

// cachedEnv returns the CEL environment that declares the variables in s. It does not declare
// secrets, which are added by [withSecrets].
func cachedEnv(s varSet, format int) *cel.Env {
	key := envKey{s, min(max(format, 1), len(baseEnvs))}
	if e, ok := environments.Load(key); ok {
		return e.(*cel.Env)
	}
	var opts []cel.EnvOption
	declare := func(seeing varSet, name string, t *cel.Type) {
		if s&seeing != 0 {
			opts = append(opts, cel.Variable(name, t))
		}
	}
	declare(varPayload, "payload", cel.DynType)
	declare(varPrecondition, "precondition", cel.DynType)
	declare(varResource, "resource", cel.StringType)
	declare(varBinding, "effect_id", cel.StringType)
	declare(varBinding, "idempotency_key", cel.StringType)
	declare(varProviderRef, "provider_ref", cel.StringType)
	declare(varSentStatus, "sent_status", cel.IntType)
	declare(varResponse, "response.status", cel.IntType)
	declare(varResponse, "response.headers", cel.MapType(cel.StringType, cel.StringType))
	declare(varResponse, "response.json", cel.DynType)
	declare(varResponse, "response.text", cel.StringType)
	if key.format >= 3 {
		declare(varReferences, "references", cel.MapType(cel.StringType, cel.MapType(cel.StringType, cel.DynType)))
		declare(varRequest, "request.headers", cel.MapType(cel.StringType, cel.StringType))
		declare(varRequest, "request.json", cel.DynType)
		declare(varRequest, "request.text", cel.StringType)
		declare(varSentAt, "sent_at", cel.TimestampType)
		declare(varResponse, "response.xml", cel.DynType)
		declare(varResponse, "response.links", cel.MapType(cel.StringType, cel.StringType))
	}
	// Make a presence test such as `has(x.field)` fail with an error if x cannot have fields,
	// because an error page or an empty body does not prove that the field is absent.
	if key.format >= 2 && s&(varResponse|varRequest) != 0 {
		opts = append(opts, cel.EnableErrorOnBadPresenceTest(true))
	}
	e, err := baseEnvs[key.format-1]().Extend(opts...)
	built, _ := environments.LoadOrStore(key, mustEnv(e, err))
	return built.(*cel.Env)
}

// withSecrets returns a copy of e that also declares a `secret.NAME` variable for each of the
// names.
func withSecrets(e *cel.Env, names []string) *cel.Env {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	opts := make([]cel.EnvOption, len(names))
	for i, name := range names {
		opts[i] = cel.Variable("secret."+name, cel.StringType)
	}
	extended, err := e.Extend(opts...)
	return mustEnv(extended, err)
}

func mustEnv(e *cel.Env, err error) *cel.Env {
	if err != nil {
		// programming error
		panic(fmt.Sprintf("operation: cannot create the CEL environment: %v", err))
	}
	return e
}
