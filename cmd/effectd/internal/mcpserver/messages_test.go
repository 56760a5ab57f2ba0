package mcpserver

import (
	"encoding/json/v2"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// sampleEffects returns an effect for every state and every kind of outcome.
func sampleEffects() (out []wire.Effect) {
	for _, s := range wire.States() {
		out = append(out, wire.Effect{State: s})
	}
	for _, o := range []events.Outcome{events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect} {
		out = append(out, wire.Effect{State: wire.StateSettled, Outcome: o, ProviderRef: "ch_1", Cost: events.Amounts{"usd_cents": 5}},
			wire.Effect{State: wire.StateSettled, Outcome: o, Means: events.MeansAccepted, Completion: &wire.Completion{Outcome: events.OutcomeFailed}})
	}
	for _, r := range []events.Reason{events.ReasonPolicyDenied, events.ReasonApprovalDenied, events.ReasonExpired, events.ReasonWithdrawn, events.ReasonTaskClosed,
		""} {
		out = append(out, wire.Effect{State: wire.StateRefused, Reason: r})
	}
	out = append(out, wire.Effect{State: wire.StateRefused, Reason: events.ReasonExpired, Retryable: true},
		wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Retryable: true, RetryAfterMS: 1500, Result: events.Raw(`{"code":"rate_limit"}`)},
		wire.Effect{State: wire.StateRefused, Reason: events.ReasonExpired, StepInDoubt: true},
		wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Reason: events.ReasonContradicted, StepInDoubt: true},
		wire.Effect{State: wire.StateAdmitted, HeldBy: wire.HeldByRate},
		wire.Effect{State: wire.StateAdmitted, HeldBy: wire.HeldByFailing},
		wire.Effect{State: wire.StatePermitted, AdmitError: &wire.AdmitError{Code: wire.BudgetExceeded}},
		wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Contradicted: make([]events.Contradicted, 1)})
	out = append(out, wire.Effect{State: wire.StateRefused, Reason: events.ReasonWithdrawn, Advice: wire.AdviceNewStep},
		wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeFailed, Advice: wire.AdviceNewStep, Corrections: make([]wire.Correction, 1)})
	for i := range out {
		out[i].EffectID, out[i].CausalID, out[i].Operation, out[i].Tenant = "E", "pay-anna", "charge", "main"
		out[i].Resource = "acct/anna"
	}
	collected := wire.Effect{EffectID: "E", CausalID: "pay-anna", Resource: "acct/anna", State: wire.StateSettled, Outcome: events.OutcomeNoEffect}
	return append(out, collected)
}

// An effect that may have happened is not reported as a tool error, and a result suggests using a
// new step name only if the ledger advises it (invariant T4).
func TestResultMessagesMatchEffectState(t *testing.T) {
	schema := compileSchema(t, resultSchema)
	check := func(r Result, x *wire.Effect) {
		t.Helper()
		answer, err := r.toToolResult()
		if err != nil {
			t.Fatal(err)
		}
		structured, err := json.Marshal(answer.StructuredContent)
		if err != nil {
			t.Fatal(err)
		}
		if v, err := jsonschema.UnmarshalJSON(strings.NewReader(string(structured))); err != nil || schema.Validate(v) != nil {
			t.Errorf("%s: %v", structured, schema.Validate(v))
		}
		if r.Next == "" || r.summary == "" {
			t.Errorf("%+v has an empty message", r)
		}
		if x != nil && !strings.Contains(r.summary, "Effect ID: E.") || x != nil && !strings.Contains(r.summary, "acct/anna") {
			t.Errorf("%q does not identify the effect", r.summary)
		}
		done := x != nil && x.Outcome == events.OutcomeSucceeded && len(x.Contradicted) == 0 && (x.Completion == nil || x.Completion.Outcome == x.Outcome)
		if strings.Contains(r.summary, "Done") && !done || strings.Contains(r.Next, adviceContinuePlan) && (!done || r.Earlier != nil) {
			t.Errorf("%q, %q claims a success of %+v", r.summary, r.Next, x)
		}
		if onItsWay := x != nil && (x.State == wire.StateAdmitted || x.State == wire.StateDispatched); strings.Contains(r.summary, "being sent") && !onItsWay {
			t.Errorf("%q is wrong for %+v", r.summary, x)
		}
		if r.Code == wire.BindingMismatch && (!strings.HasPrefix(r.summary, "This call was NOT done") || r.State != "" || r.Outcome != "" ||
			r.EffectID != "" || x != nil && r.Earlier.State != x.State) { // see invariant T7
			t.Errorf("%+v", r)
		}
		if strings.Contains(r.summary+r.Next, "new step") && (x == nil || x.Advice != wire.AdviceNewStep) {
			t.Errorf("%+v suggests a new step", r)
		}
		if offers := strings.Contains(r.Next, `"retry": true`); offers && (x == nil || !x.Retryable) {
			t.Errorf("%+v offers a retry", r)
		}
		if x != nil && (wasAdmitted(x.State) || x.StepInDoubt) && r.failed {
			t.Errorf("%+v is an error", r)
		}
	}
	all := sampleEffects()
	for i := range all {
		check(describeEffect(&all[i]), &all[i])
		for code := range wire.Codes() {
			check(newRefusedResult("pay-anna", &wire.Error{Code: code, Field: "f", Message: "m", Effect: &all[i]}), &all[i])
		}
	}
	for code := range wire.Codes() {
		check(newRefusedResult("pay-anna", &wire.Error{Code: code, Message: "m"}), nil)
	}
	check(newWaitingResult(client.Waiting{Effect: all[0], Who: "an approver"}), &all[0])
	check(newUnansweredResult("pay-anna"), nil)
	check(newUnreachableResult("pay-anna"), nil)
}

// A retryable attempt is reported under the step name that the agent chose, along with instructions
// for retrying it.
func TestRetryableAttemptIncludesRetryAdvice(t *testing.T) {
	r := describeEffect(&wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeNoEffect, CausalID: "pay#2#2", RetryNumber: 2, Advice: wire.AdviceRetry, Retryable: true, RetryAfterMS: 1500})
	if r.Step != "pay#2" || !r.Retryable || !strings.Contains(r.Next, "wait 2s") || !strings.Contains(r.Next, `"retry": true`) {
		t.Errorf("%+v", r)
	}
	if r := describeEffect(&wire.Effect{State: wire.StateAdmitted, CausalID: "pay#2"}); r.Step != "pay#2" {
		t.Errorf("a first attempt is reported as step %q", r.Step)
	}
}

func TestMessagesTellWhetherTheActionMayHaveHappened(t *testing.T) {
	at := events.InstantOf(time.Date(2026, 3, 17, 9, 0, 0, 0, time.UTC))
	queried := wire.Effect{State: wire.StateUnknown, Advice: wire.AdviceWait, Fate: wire.FateUnknown,
		Verdict: &wire.StepVerdict{Query: &wire.QueryOutlook{Automatic: true, At: at}}}
	reliedOn := wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Advice: wire.AdviceAskOperator, Fate: wire.FateNotDone}
	returned := wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeSucceeded, Advice: wire.AdviceNewStep, Fate: wire.FateUndone,
		Undone: true, Replaceable: true, Returned: &wire.Return{}, Charged: events.Amounts{"effects": 1, "usd_cents": 300}}
	earlier := queried
	earlier.State, earlier.LatestAttempt = wire.StateRefused, "F"
	for name, c := range map[string]struct {
		result       Result
		want, unsaid string
	}{
		"queried":               {describeEffect(&queried), "will ask the service at 2026-03-17T09:00:00Z", "operator"},
		"queried, mismatch":     {newMismatchResult("s", &wire.Error{Effect: &queried}), "could happen twice", "replaces"},
		"later attempt queried": {newRefusedResult("s", &wire.Error{Code: wire.Expired, Effect: &earlier}), "could happen twice", "new task"},
		"returned":              {describeEffect(&returned), "came back. The service has kept a fee of", "operator"},
		"relied on":             {describeEffect(&reliedOn), "an operator must review", "may have happened"},
		"relied on, mismatch":   {newMismatchResult("s", &wire.Error{Effect: &reliedOn}), "an operator must review", "happen twice"},
	} {
		text := c.result.summary + c.result.Next
		if !strings.Contains(text, c.want) || strings.Contains(text, c.unsaid) || c.result.failed {
			t.Errorf("%s: text = %q, failed = %v, want %q without %q, and no tool error", name, text, c.result.failed, c.want, c.unsaid)
		}
	}
}

func TestResultSchemaAllowsEveryAdvice(t *testing.T) {
	schema := compileSchema(t, resultSchema)
	for _, advice := range wire.AllAdvice() {
		if err := schema.Validate(map[string]any{"repeat": false, "next": "", "advice": string(advice)}); err != nil {
			t.Errorf("advice %q: %v, want it to be valid", advice, err)
		}
	}
}

func compileSchema(t *testing.T, text string) *jsonschema.Schema {
	t.Helper()
	doc, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	c := jsonschema.NewCompiler()
	if err := c.AddResource("schema.json", doc); err != nil {
		t.Fatal(err)
	}
	s, err := c.Compile("schema.json")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// A contract's input schema still accepts the same payloads after it has been embedded in a tool's
// schema.
func TestInputSchemaAcceptsSamePayloadsAsContract(t *testing.T) {
	const payload = `{"type": "object", "required": ["to"], "properties": {"to": {"$ref": "#/$defs/person"}, "$ref": {"const": {"$ref": "#/x"}}},
		"$defs": {"person": {"type": "object", "properties": {"name": {"type": "string", "x-mcp-header": "Name"}, "boss": {"$ref": "#/$defs/person"}}, "additionalProperties": false}}}`
	text, err := json.Marshal(inputSchema(&wire.Operation{Input: events.Raw(payload)}))
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(text), "x-mcp-header") {
		t.Errorf("an argument would go into a header: %s", text)
	}
	alone, tool := compileSchema(t, payload), compileSchema(t, string(text))
	for _, c := range []string{`{"to": {"name": "a", "boss": {"name": "b"}}}`, `{"to": {"boss": {"name": 1}}}`, `{"to": {"nickname": "a"}}`, `{}`,
		`{"to": {}, "$ref": {"$ref": "#/x"}}`, `{"to": {}, "$ref": {"$ref": "#/properties/payload/x"}}`} {
		var verdicts []bool
		for schema, text := range map[*jsonschema.Schema]string{alone: c, tool: `{"step": "s", "payload": ` + c + `}`} {
			v, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
			if err != nil {
				t.Fatal(err)
			}
			verdicts = append(verdicts, schema.Validate(v) == nil)
		}
		if verdicts[0] != verdicts[1] {
			t.Errorf("the two schemas disagree about %s", c)
		}
	}
}

// Two users can end up with the same default run ID, for example user "shop" with task "eu-march"
// and user "shop-eu" with task "march". The second user must not be told to retry, because retrying
// would never succeed.
func TestRunIDCollisionDoesNotSuggestRetry(t *testing.T) {
	if next := newRefusedResult("pay-anna", wire.NoSuchRun()).Next; !strings.Contains(next, "--run-id") || strings.Contains(next, "again") {
		t.Error(next)
	}
}

func TestStepThatTheLogMayHaveLostIsNotCalledUnsubmitted(t *testing.T) {
	lost := client.Refused{Code: wire.UnknownEffect, Message: "no such effect", DueTo: wire.CauseGap}
	if next := convertClientResult("pay-anna", lost, nil).Next; !strings.Contains(next, "check the service's records") {
		t.Errorf("next = %q, want a check of the service's records", next)
	}
}

// Each operation gets a unique tool name, which never collides with the name of a built-in
// read-only tool.
func TestToolNamesAreUnique(t *testing.T) {
	var names []string
	for _, o := range []events.OperationName{"charge", "budget", "effect_status", "operation_budget", "operation_charge", "operation_operation_budget"} {
		name := toolName(o)
		if slices.Contains(append(names, toolBudget, toolStatus), name) {
			t.Errorf("%s has the tool %s, which is taken", o, name)
		}
		names = append(names, name)
	}
	if names[0] != "charge" || names[1] != "operation_budget" || names[2] != "operation_effect_status" {
		t.Error(names)
	}
}

// The schema that [makePortableSchema] returns contains no references, is limited in size, and
// accepts every payload that the original schema accepts.
func TestPortableSchemaAcceptsValidPayloads(t *testing.T) {
	doubling := `"d40": {"type": "integer"}`
	for i := range 40 {
		doubling += fmt.Sprintf(`, "d%d": {"allOf": [{"$ref": "#/$defs/d%d"}, {"$ref": "#/$defs/d%[2]d"}]}`, i, i+1)
	}
	for schema, valid := range map[string]string{
		`{"oneOf": [{"type": "integer"}, {"type": "array", "items": {"$ref": "#"}}]}`:                        `[[[[[[[1]]]]]]]`,
		`{"oneOf": [{"type": "integer"}, {"items": {"not": {"$ref": "#"}}, "type": "array"}]}`:               `[[[[[["a"]]]]]]`,
		`{"properties": {"a": {"$ref": "#a"}, "b": true}, "$defs": {"a": {"$anchor": "a", "type": "null"}}}`: `{"a": null, "b": 1}`,
		`{"$ref": "#/$defs/a~1b", "required": ["x"], "$defs": {"a/b": {"type": "object"}}}`:                  `{"x": 1}`,
		`{"$ref": "#/$defs/d0", "$defs": {` + doubling + `}}`:                                                `1`,
	} {
		text, err := json.Marshal(inputSchema(&wire.Operation{Input: events.Raw(schema)}))
		if err != nil || len(text) > 64<<10 || strings.Contains(string(text), `"$`) || strings.Contains(string(text), `:true`) {
			t.Fatalf("%.200s: %v", text, err)
		}
		v, err := jsonschema.UnmarshalJSON(strings.NewReader(`{"step": "s", "payload": ` + valid + `}`))
		if err == nil {
			err = compileSchema(t, string(text)).Validate(v)
		}
		if err != nil {
			t.Errorf("%.200s: %v", schema, err)
		}
	}
}
