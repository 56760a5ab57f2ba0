package schema

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

type object = map[string]any

const tokenPattern = `^[a-z0-9_-]{1,64}$`

// customSchemas contains the schemas that cannot be derived from a type's [reflect.Kind].
var customSchemas = map[reflect.Type]object{
	reflect.TypeFor[events.Raw]():      {},
	reflect.TypeFor[events.Data]():     {},
	reflect.TypeFor[events.Digest]():   {"type": "string", "pattern": `^[0-9a-f]{64}$`},
	reflect.TypeFor[events.Position](): {"type": "string", "pattern": `^[0-9]+\.[0-9]+$`},
	reflect.TypeFor[events.Instant](): {"type": "string", "format": "date-time",
		"pattern": `^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?Z$`},
	reflect.TypeFor[events.Amounts](): {"type": "object", "propertyNames": object{"pattern": tokenPattern},
		"additionalProperties": object{"type": "integer", "minimum": 0, "maximum": events.MaxAmount}},
	reflect.TypeFor[wire.FieldFilter]():      {"type": []string{"object", "array", "string"}},
	reflect.TypeFor[events.OperationName]():  {"type": "string", "pattern": tokenPattern},
	reflect.TypeFor[events.IdempotencyKey](): {"type": "string", "pattern": `^ek_[0-9a-f]{64}$`},
	reflect.TypeFor[events.ReceiptID]():      {"type": "string", "pattern": `^rc_[0-9a-f]{64}$`},

	reflect.TypeFor[events.OnPermit]():      enumSchema(events.OnPermitHold, events.OnPermitAdmit),
	reflect.TypeFor[events.Outcome]():       enumSchema(events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect),
	reflect.TypeFor[reportedOutcome]():      enumSchema(events.OutcomeSucceeded, events.OutcomeNoEffect, events.OutcomeFailed, wire.FinishUnknown, wire.FinishRunning),
	reflect.TypeFor[evidenceOutcome]():      enumSchema(events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect, events.OutcomeReturned),
	reflect.TypeFor[events.Ending]():        enumSchema(events.EndingComplete, events.EndingAbandoned),
	reflect.TypeFor[events.LimitOver]():     enumSchema(events.OverApproval),
	reflect.TypeFor[events.LimitScope]():    enumSchema(events.PerResource, events.PerPrincipal),
	reflect.TypeFor[events.Means]():         enumSchema(events.MeansAccepted, events.MeansCompleted),
	reflect.TypeFor[events.Method]():        enumSchema(events.MethodQuery, events.MethodResubmitSameKey),
	reflect.TypeFor[events.Guarantee]():     enumSchema(events.Guarantees()...),
	reflect.TypeFor[events.AttemptResult](): enumSchema(events.AttemptConclusive, events.AttemptInconclusive, events.AttemptSuperseded),
	reflect.TypeFor[events.Role]():          enumSchema(events.RoleProducer, events.RoleApprover, events.RoleOperator, events.RoleAuditor, events.RoleExecutor),
	reflect.TypeFor[events.RunOutcome](): enumSchema(events.RunSucceeded, events.RunRejected, events.RunApplicationFailed,
		events.RunExecutionFailed, events.RunOutcomeCancelled),
	reflect.TypeFor[events.Difference]():     enumSchema(events.DiffersInOutcome, events.DiffersInProviderRef, events.DiffersInCost),
	reflect.TypeFor[events.UnappliedCause](): enumSchema(events.UnappliedCollected, events.UnappliedShredded, events.UnappliedNoReturnRule),
	reflect.TypeFor[wire.Advice]():           enumSchema(wire.AllAdvice()...),
	reflect.TypeFor[wire.RequestState]():     enumSchema(wire.RequestQueued, wire.RequestDenied),
	reflect.TypeFor[wire.State]():            enumSchema(wire.States()...),
	reflect.TypeFor[wire.PermitState](): enumSchema(wire.PermitPendingState, wire.PermitIssued, wire.PermitConsumed,
		wire.PermitRevoked, wire.PermitExpired, wire.PermitRefused),
	reflect.TypeFor[wire.Code](): enumSchema(sortedErrorCodes()...),
}

// A reportedOutcome is the outcome of a [wire.FinishRequest], which has other values than a proven one.
type reportedOutcome string

// An evidenceOutcome is the outcome of evidence that has settled nothing, which can be a return.
type evidenceOutcome string

// memberType returns the type that describes the values of a field of t.
func memberType(t reflect.Type, f reflect.StructField) reflect.Type {
	if t == reflect.TypeFor[wire.FinishRequest]() && f.Name == "Outcome" {
		return reflect.TypeFor[reportedOutcome]()
	}
	isLaterEvidence := t == reflect.TypeFor[events.Contradicted]() || t == reflect.TypeFor[events.EvidenceDeferred]() || t == reflect.TypeFor[events.KeyReported]()
	if isLaterEvidence && f.Name == "Outcome" {
		return reflect.TypeFor[evidenceOutcome]()
	}
	if f.Name == "KeyReported" {
		return reflect.TypeFor[evidenceOutcome]()
	}
	return f.Type
}

func enumSchema[S ~string](words ...S) object { return object{"type": "string", "enum": words} }

func sortedErrorCodes() []wire.Code { return slices.Sorted(maps.Keys(wire.Codes())) }

// generateSchema returns the schema for the JSON encoding of t.
func generateSchema(t reflect.Type) object {
	if s, ok := customSchemas[t]; ok {
		return s
	}
	switch t.Kind() {
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Int, reflect.Int64:
		return object{"type": "integer", "minimum": -events.MaxAmount, "maximum": events.MaxAmount}
	case reflect.Uint64:
		return object{"type": "integer", "minimum": 0, "maximum": events.MaxAmount}
	case reflect.Pointer:
		return generateSchema(t.Elem())
	case reflect.Slice:
		return object{"type": "array", "items": generateSchema(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": generateSchema(t.Elem())}
	case reflect.Struct:
		return structSchema(t, generateSchema)
	}
	panic("schema: cannot generate a schema for type " + t.String())
}

// generateStrictSchema is like generateSchema, but the schema that it returns rejects unknown JSON
// members at every level of nesting.
func generateStrictSchema(t reflect.Type) object {
	if _, ok := customSchemas[t]; ok {
		return generateSchema(t)
	}
	switch t.Kind() {
	case reflect.Pointer:
		return generateStrictSchema(t.Elem())
	case reflect.Slice:
		return object{"type": "array", "items": generateStrictSchema(t.Elem())}
	case reflect.Struct:
		s := structSchema(t, generateStrictSchema)
		s["additionalProperties"] = false
		return s
	}
	return generateSchema(t)
}

func structSchema(t reflect.Type, of func(reflect.Type) object) object {
	properties, required := object{}, []string{}
	for i := range t.NumField() {
		f := t.Field(i)
		if f.Anonymous {
			inner := of(f.Type)
			maps.Copy(properties, inner["properties"].(object))
			if f.Type.Kind() != reflect.Pointer { // all members of an embedded pointer are optional
				required = append(required, inner["required"].([]string)...)
			}
			continue
		}
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		properties[name] = of(memberType(t, f))
		if name == "v" {
			properties[name] = object{"const": events.Format}
		}
		if options == "" {
			required = append(required, name)
		}
	}
	return object{"type": "object", "properties": properties, "required": required}
}
