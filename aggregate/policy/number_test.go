package policy

import (
	"math"
	"math/big"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

const (
	allowAll         = "permit (principal, action, resource);\n"
	forbidWhenPrefix = allowAll + `@id("x") forbid (principal, action, resource) when { `
)

// isForbidden reports whether a `forbid` policy with the given condition denies a request whose
// payload contains the given amount, written as JSON. It also returns any evaluation errors.
func isForbidden(t *testing.T, condition, amount string) (bool, []events.PolicyError) {
	t.Helper()
	canonical, err := events.Canonicalize([]byte(`{"amount":` + amount + `}`))
	if err != nil {
		t.Fatal(amount, err)
	}
	payload, err := operation.ParsePayload(canonical)
	if err != nil {
		t.Fatal(err)
	}
	d := mustParse(t, forbidWhenPrefix+condition+" };").Decide(newRequest(func(r *Request) {
		r.Context.Payload = (&operation.Contract{Exposes: []string{"amount"}}).Exposed(payload)
	}))
	return !d.Allow, d.Failed
}

// Every comparison operator compares integers and decimals by value. This holds for both operand
// orders, and also when the comparison is negated.
func TestNumbersCompareByValue(t *testing.T) {
	amounts := []string{"0", "-0", "-0.0", "5", "5.0", "5e0", "5.5", "0.1", "-5", "-5.5", "10000", "1e4", "10000.0001", "9999.9999", "9999.99999", "10000.00001",
		"20000", "20000.5", "2.00005e4", "1e-7", "0.3333333333333333", "9007199254740991", "922337203685477.5", "1234567890123456.5", "-1234567890123456.5"}
	literals := map[string]string{"0": "0", "5": "5", "10000": "10000", "-5": "-5", "9007199254740991": "9007199254740991",
		`decimal("5.0")`: "5", `decimal("5.5")`: "5.5", `decimal("10000.0001")`: "10000.0001", `decimal("-5.50")`: "-5.5"}
	operators := map[string]func(int) bool{"<": func(c int) bool { return c < 0 }, "<=": func(c int) bool { return c <= 0 }, ">": func(c int) bool { return c > 0 },
		">=": func(c int) bool { return c >= 0 }, "==": func(c int) bool { return c == 0 }, "!=": func(c int) bool { return c != 0 }}
	methods := map[string]string{"<": "lessThan", "<=": "lessThanOrEqual", ">": "greaterThan", ">=": "greaterThanOrEqual"}
	turned := map[string]string{"<": ">", "<=": ">=", ">": "<", ">=": "<=", "==": "==", "!=": "!="}
	for _, amount := range amounts {
		a, _ := new(big.Rat).SetString(amount)
		for literal, value := range literals {
			l, _ := new(big.Rat).SetString(value)
			for operator, holds := range operators {
				want := holds(a.Cmp(l))
				conditions := map[string]bool{
					"context.payload.amount " + operator + " " + literal:                              want,
					"!(context.payload.amount " + operator + " " + literal + ")":                      !want,
					literal + " " + turned[operator] + " context.payload.amount":                      want,
					"context.payload.amount - 1 + 1 " + operator + " " + literal:                      want,
					"if context.payload.amount " + operator + " " + literal + " then true else false": want,
				}
				if method := methods[operator]; method != "" && strings.HasPrefix(literal, "decimal") {
					conditions["context.payload.amount."+method+"("+literal+")"] = want
				}
				for condition, want := range conditions {
					if got, errs := isForbidden(t, condition, amount); got != want || len(errs) > 0 {
						t.Errorf("%s with %s: got %t %v", condition, amount, got, errs)
					}
				}
			}
		}
		if got, errs := isForbidden(t, "[1, 5, decimal(\"5.5\"), 10000].contains(context.payload.amount)", amount); got != (strings.HasPrefix(amount, "5") || amount == "10000" || amount == "1e4") || len(errs) > 0 {
			t.Errorf("contains %s: %t %v", amount, got, errs)
		}
	}
}

// Log format 1 keeps Cedar's behavior of skipping a forbid that compares a decimal with an integer.
func TestDecideAsCedar(t *testing.T) {
	r := newRequest(func(r *Request) { r.Context.Payload["amount"] = 20000.5 })
	p := mustParse(t, forbidWhenPrefix+"context.payload.amount > 10000 };")
	if d := p.DecideAsCedar(r); !d.Allow || failedIDs(d) != "x" {
		t.Errorf("as Cedar: %+v", d)
	}
	if d := p.Decide(r); d.Allow || len(d.Failed) > 0 || strings.Join(d.Determining, " ") != "x" {
		t.Errorf("by value: %+v", d)
	}
}

// A `forbid` that cannot be evaluated denies the request, unless another operand makes the
// condition false or the policy was written for other operations (invariant P3).
func TestForbidWithEvaluationErrorDeniesRequest(t *testing.T) {
	closed := func(r *Request) {
		r.Context.Lacks = func(field string) bool { return field != "account" && field != "amount" && field != "memo" }
	}
	cases := []struct {
		condition string
		forbids   bool
		message   string
	}{
		{`context.payload.memo == "x"`, true, "context.payload.memo is absent"},
		{`!(context.payload.memo == "x")`, true, "context.payload.memo is absent"},
		{`context.payload has memo && context.payload.memo == "x"`, false, ""},
		{`context.payload.memo == "x" && context.payload.amount > 5000`, false, ""},
		{`context.payload.memo == "x" && context.payload.amount > 500`, true, "context.payload.memo is absent"},
		{`context.payload.memo == "x" || context.payload.amount > 500`, true, ""},
		{`context.payload.amount > 500 || context.payload.memo == "x"`, true, ""},
		{`context.payload.memo == "x" && resource == Operation::"mail"`, false, ""},
		{`context.payload.limit > 5`, false, ""}, // the operation has no such field
		{`!(context.payload.limit > 5)`, false, ""},
		{`context.payload.limit > context.payload.memo`, true, "context.payload.memo is absent"},
		{`context.max_cost.eur_cents > 5`, false, ""},
		{`context.nothing == 1`, true, "context.nothing is absent"},
		{`context.payload.account > 5`, true, "a string > a number is not a valid comparison"},
		{`context.payload.account + 5 == 6`, true, "a string + a number is not a valid arithmetic operation"},
		{`context.payload.amount * 9223372036854775807 > 0`, true, "the result of an arithmetic operation is out of range"},
		{`context.payload.amount`, true, "a condition is a number, not a boolean"},
		{`context.payload.amount.contains(5)`, true, "contains cannot be applied to a number"},
		{`context.payload.account in Role::"producer"`, true, "a string is used where an entity is required"},
		{`context.payload.account like "acct*" && [context.payload.memo].contains("x")`, true, "context.payload.memo is absent"},
		{`decimal(context.payload.account) > 5`, true, "decimal cannot be computed with the given arguments"},
		{`ip(context.payload.account).isLoopback()`, true, "ip cannot be computed with the given arguments"},
		{`principal.name == "x"`, true, "principal.name is absent"},
	}
	for _, tc := range cases {
		d := mustParse(t, forbidWhenPrefix+tc.condition+" };").Decide(newRequest(closed))
		message := ""
		for _, e := range d.Failed {
			message += e.Says
		}
		if d.Allow == tc.forbids || message != tc.message {
			t.Errorf("%s: got %+v", tc.condition, d)
		}
		for _, action := range actions { // the result must be the same for every action
			if got := mustParse(t, forbidWhenPrefix+tc.condition+" };").Decide(newRequest(closed, func(r *Request) { r.Action = action })); got.Allow != d.Allow {
				t.Errorf("%s: action %s has a different result", tc.condition, action)
			}
		}
		// A `permit` that cannot be evaluated never allows a request.
		if permit := mustParse(t, "permit (principal, action, resource) when { "+tc.condition+" };").Decide(newRequest(closed)); permit.Allow && tc.message != "" {
			t.Errorf("%s permits", tc.condition)
		}
	}
	if d := mustParse(t, allowAll+`forbid (principal, action, resource == Operation::"mail") when { context.payload.memo == "x" };`).Decide(newRequest(closed)); !d.Allow {
		t.Errorf("a forbid for another operation: %+v", d)
	}
	// If the scope of a `forbid` names this operation, the evaluator must not assume that the
	// policy was written for other operations.
	for _, condition := range []string{"context.payload.limit > 5", "context.max_cost.eur_cents > 5"} {
		p := mustParse(t, allowAll+`@id("x") forbid (principal, action, resource == Operation::"charge") when { `+condition+" };")
		if d := p.Decide(newRequest(closed)); d.Allow || len(d.Failed) != 1 {
			t.Errorf("%s scoped to this operation: %+v", condition, d)
		}
	}
	if d := mustParse(t, forbidWhenPrefix+"context.max_cost.eur_cents > 5 };").Decide(newRequest(func(r *Request) { r.Context.Free = func(string) bool { return false } })); d.Allow {
		t.Errorf("a unit of an earlier version: %+v", d)
	}
	if d := mustParse(t, forbidWhenPrefix+"context.payload.amount > 5 };").Decide(newRequest(func(r *Request) { r.Context.Payload["amount"] = math.NaN() })); d.Allow {
		t.Errorf("NaN: %+v", d)
	}
}
