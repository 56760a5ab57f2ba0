package policy

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func mustParse(t testing.TB, text string) *Policy {
	t.Helper()
	p, err := Parse([]byte(text), nil)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// testOperations are the operations that test policies can refer to.
var testOperations = []Operation{{Name: "charge", Exposes: []string{"account", "amount"}, Units: []events.Unit{"usd_cents"}},
	{Name: "mail", Exposes: []string{"to"}}}

// newRequest returns a test request in which a producer in the tenant "main" commits a charge of
// 1500 cents. The given functions can modify the request before it is returned.
func newRequest(changes ...func(*Request)) Request {
	r := Request{
		Action: ActionCommit, Tenant: "main", Principal: "producer", Role: events.RoleProducer, Operation: "charge",
		Context: Context{
			Target: "account/acct_1", Task: "task-1", Version: 1, MaxCost: events.Amounts{"usd_cents": 1500},
			Auth:    events.Auth{Source: "nkey", Strength: "signature"},
			Payload: map[string]any{"account": "acct_1", "amount": int64(1500)},
		},
	}
	for _, change := range changes {
		change(&r)
	}
	return r
}

// The default policy allows exactly the actions that docs/reference/commands.md lists.
func TestDefaultPolicyAllowsOnlySpecifiedActions(t *testing.T) {
	p, err := Parse([]byte(Default), []Operation{})
	if err != nil {
		t.Fatal(err)
	}
	may := map[events.Role]string{
		events.RoleProducer: "commit", events.RoleOperator: "observe reconcile resubmit settle correct acknowledge",
		events.RoleAuditor: "observe", events.RoleApprover: "observe", events.RoleExecutor: "",
	}
	for role, allowed := range may {
		for _, action := range actions {
			r := newRequest(func(r *Request) { r.Role, r.Action = role, action })
			want := slices.Contains(strings.Fields(allowed), action)
			if got := p.Decide(r); got.Allow != want || len(got.Failed) > 0 || want != (len(got.Determining) == 1) {
				t.Errorf("%s %s: got %+v", role, action, got)
			}
		}
	}
	if p.Decide(newRequest(func(r *Request) { r.Tenant = "other" })).Allow {
		t.Error("a producer of another tenant may commit")
	}
}

// The examples in the default policy work when they are uncommented.
func TestDefaultPolicyExamples(t *testing.T) {
	var text strings.Builder
	_, examples, found := strings.Cut(Default, "// To require approval")
	if !found {
		t.Fatal("no examples")
	}
	text.WriteString(Default)
	code := false
	for line := range strings.Lines(examples) {
		line = strings.TrimPrefix(strings.TrimPrefix(line, "//"), " ")
		code = strings.HasPrefix(line, "@id") || code && line != "\n"
		if code {
			text.WriteString(line)
		}
	}
	p, err := Parse([]byte(text.String()), testOperations)
	if err != nil {
		t.Fatal(err)
	}
	if len(p.policies) != 7 {
		t.Errorf("%d policies", len(p.policies))
	}
	if got := p.Decide(newRequest()); got.Allow || !slices.Equal(got.Determining, []string{"charges-need-approval"}) {
		t.Errorf("commit: %+v", got)
	}
	if !p.Decide(newRequest(func(r *Request) { r.Action = ActionRequestApproval })).Allow {
		t.Error("request_approval is denied")
	}
	large := newRequest(func(r *Request) { r.Operation, r.Context.MaxCost = "other", events.Amounts{"usd_cents": 10001} })
	if p.Decide(large).Allow {
		t.Error("a large cost is committed")
	}
	large.Context.MaxCost = events.Amounts{}
	if got := p.Decide(large); !got.Allow || len(got.Failed) > 0 {
		t.Errorf("no cost: %+v", got)
	}
}

func TestConditionEvaluation(t *testing.T) {
	const permit = `permit (principal, action, resource) when { `
	hold := []string{
		`principal == Principal::"main/producer"`, `principal in Role::"producer"`, `principal in Tenant::"main"`, `principal is Principal`,
		`action == Action::"commit"`, `action in [Action::"commit", Action::"settle"]`, `resource == Operation::"charge"`, `resource is Operation`,
		`context.target == "account/acct_1"`, `context.target like "account/*"`, `context.task == "task-1"`, `context.version == 1`,
		`context.max_cost.usd_cents == 1500`, `context.auth.source == "nkey" && context.auth.strength == "signature"`,
		`context.payload.account == "acct_1"`, `context.payload.amount + 1 == 1501`, `context.payload.amount < 2000`,
		`context.payload.half.lessThan(decimal("0.51"))`, `context.payload.half == decimal("0.5")`, `context.payload.third == "0.3333333333333333"`,
		`context.payload.three == 3`, `!(context.payload has nothing)`, `context.payload.flag`, `context.payload.tags.contains("a")`,
		`context.payload.tags.containsAll([1, "a", decimal("0.5")])`, `context.payload.deep.er.x == -1`, `context.payload.deep == {"er": {"x": -1}}`,
		`context.payload.huge == "1e+300"`, `context.payload.fine == decimal("0.1234")`, `context.payload.finer == "0.12345"`,
	}
	fail := []string{
		`principal == Principal::"main/other"`, `principal in Role::"operator"`, `principal in Tenant::"other"`, `action == Action::"settle"`,
		`resource == Operation::"other"`, `context.max_cost has calls`, `context.payload has secret`, `context.payload.amount == "1500"`,
	}
	r := newRequest(func(r *Request) {
		for name, v := range map[string]any{"half": 0.5, "third": 1.0 / 3, "three": 3.0, "nothing": nil, "flag": true, "huge": 1e300, "fine": 0.1234, "finer": 0.12345,
			"tags": []any{"a", "a", int64(1), nil, 0.5}, "deep": map[string]any{"er": map[string]any{"x": int64(-1), "n": nil}}} {
			r.Context.Payload[name] = v
		}
	})
	for _, condition := range hold {
		if got := mustParse(t, permit+condition+" };").Decide(r); !got.Allow || len(got.Failed) > 0 {
			t.Errorf("%s: %+v", condition, got)
		}
	}
	for _, condition := range fail {
		if got := mustParse(t, permit+condition+" };").Decide(r); got.Allow || len(got.Failed) > 0 {
			t.Errorf("%s: %+v", condition, got)
		}
	}
}

// Each combination of `permit` and `forbid` policies produces the expected decision, deciding
// policies and errors (invariants P1, P2 and P3).
func TestDecideCombinesPermitsAndForbids(t *testing.T) {
	const all = `permit (principal, action, resource);`
	cases := []struct {
		name, text  string
		allow       bool
		determining string
		errors      string
	}{
		{"empty", "", false, "", ""},
		{"comment", "// nothing\n", false, "", ""},
		{"permit", all, true, "policy0", ""},
		{"two permits", all + "\n@id(\"b\")" + all + all, true, "b policy0 policy2", ""},
		{"forbid wins", all + `@id("no") forbid (principal, action, resource) when { context.version == 1 };`, false, "no", ""},
		{"forbid unless", all + `forbid (principal, action, resource) unless { context.version == 1 };`, true, "policy0", ""},
		{"permit that fails", `@id("x") permit (principal, action, resource) when { context.payload.none == 1 };`, false, "", "x"},
		{"forbid that fails", all + `@id("x") forbid (principal, action, resource) when { context.payload.none == 1 };`, false, "x", "x"},
		{"type error", all + `@id("x") forbid (principal, action, resource) when { context.target < 1 };`, false, "x", "x"},
		{"overflow", `@id("x") permit (principal, action, resource) when { context.version * 9223372036854775807 * 2 > 0 };`, false, "", "x"},
	}
	for _, tc := range cases {
		p := mustParse(t, tc.text)
		for range 10 {
			got := p.Decide(newRequest())
			if got.Allow != tc.allow || strings.Join(got.Determining, " ") != tc.determining || failedIDs(got) != tc.errors {
				t.Fatalf("%s: got %+v", tc.name, got)
			}
		}
	}
	var none *Policy
	if got := none.Decide(newRequest()); got.Allow || got.Determining == nil {
		t.Errorf("nil policy: %+v", got)
	}
}

func failedIDs(d Decision) string {
	ids := make([]string, len(d.Failed))
	for i, e := range d.Failed {
		ids[i] = e.Policy
	}
	return strings.Join(ids, " ")
}

// Parse reports each error together with its line number (invariant P4).
func TestParseErrors(t *testing.T) {
	cases := []struct{ text, want string }{
		{"permit (principal, action, resource)", "line 1: column 37: ; is missing at the end of the policy text"},
		{"permit (principal, action, resource\npermit (principal, action, resource);", "line 2: column 8: ) is missing before permit"},
		{"permit (principal, action, resource);\npermit (principal,\n  action == Action::commit, resource);", "line 3: column 29"},
		{"permit (principal, action, resource) when { foo(1) };", "not a function"},
		{"permit (principal,\n  action == Action::\"comit\", resource);", `line 2: unknown action "comit"`},
		{"permit (principal, action in [Action::\"commit\",\n Action::\"delete\"], resource);", `line 2: unknown action "delete"`},
		{"permit (principal, action, resource)\nwhen {\n  action == Action::\"x\" };", `line 3: unknown action "x"`},
		{"permit (principal, action, resource)\nwhen {\n  [action].contains(Action::\"x\") };", `line 3: unknown action "x"`},
		{"permit (principal, action, resource)\nwhen {\n  if action == Action\n :: \"x\" then true else false };", `line 1: unknown action "x"`},
		{"permit (principal in Role::\"admin\", action, resource);", `line 1: unknown role "admin"`},
		{"permit (principal, action, resource == Operation::\"chrage\");", `line 1: unknown operation "chrage"`},
		{"permit (principal, action, resource)\nunless { resource == Operation::\"chrage\" };", `line 2: unknown operation "chrage"`},
		{"permit (principal == User::\"bob\", action, resource);", `line 1: unknown entity type User`},
		{"permit (principal is User, action, resource);", `line 1: unknown entity type User`},
		{"permit (principal, action, resource) when { principal is User in Role::\"producer\" };", `unknown entity type User`},
		{"permit (principal == Principal::\"bob\", action, resource);", `"bob" is not a valid principal name`},
		{"permit (principal in Tenant::\"Main\", action, resource);", `"Main" is not a valid tenant name`},
		{"@id(\"a\") permit (principal, action, resource);\n@id(\"a\") forbid (principal, action, resource);", `line 2: duplicate policy ID "a"`},
		{"@id(\"policy1\") permit (principal, action, resource);\nforbid (principal, action, resource);", `line 2: duplicate policy ID "policy1"`},
		{"@id(\"\") permit (principal, action, resource);", "line 1: @id must be"},
		{strings.Repeat(" ", maxPolicyBytes+1), "longer than"},
		{"permit (principal, action, resource)\nwhen {\n  context.amount > 1 };", `line 3: unknown attribute amount of context; expected one of target, task, version, max_cost, auth, subject, payload, supports`},
		{"permit (principal, action, resource)\nwhen { context.supports.contains(\"qeury\") };", `line 2: unknown guarantee "qeury"; expected one of audit, cleanup`},
		{"permit (principal, action, resource) when { context.supports.containsAll([\"query\", \"all\"]) };", `unknown guarantee "all"`},
		{"permit (principal, action, resource) when { context.supports.query };", `unknown attribute query of context.supports; it does not have any attributes`},
		{"permit (principal, action, resource)\nwhen { context has amount };", `line 2: unknown attribute amount of context`},
		{"permit (principal, action, resource) when { true\n && context[\"amount\"] > 1 };", `line 2: unknown attribute amount of context`},
		{"permit (principal, action, resource) when { context.auth.kind == \"nkey\" };", `unknown attribute kind of context.auth; expected one of source, strength`},
		{"permit (principal, action, resource) when { context.target.host == \"x\" };", `unknown attribute host of context.target; it does not have any attributes`},
		{"permit (principal, action, resource)\nwhen { context.payload has amount &&\n context.payload.amuont > 5 };", `line 3: unknown attribute amuont of context.payload; expected one of account, amount, to`},
		{"permit (principal, action, resource) when { context.max_cost has usd };", `unknown attribute usd of context.max_cost; expected one of usd_cents`},
		{"permit (principal, action, resource)\nunless { principal.role == \"x\" };", `line 2: unknown attribute role of principal; it does not have any attributes`},
		{"permit (principal, action, resource) when { resource has owner };", `unknown attribute owner of resource; it does not have any attributes`},
		{"permit (principal, action, resource) when { principal.hasTag(\"x\") };", `principal has no tags`},
		{"permit (principal, action, resource) when { if context.payload.getTag(\"x\") == 1 then true else false };", `context.payload has no tags`},
		{"permit (principal == Role::\"producer\", action, resource);", `principal == Role::"producer" is never true; use principal in Role::"producer"`},
		{"permit (principal, action, resource)\nwhen { principal == Tenant::\"main\" };", `line 2: principal == Tenant::"main" is never true; use principal in Tenant::"main"`},
		{"permit (principal, action, resource) when { Role::\"auditor\" != principal };", `principal == Role::"auditor" is never true`},
		{"permit (principal, action, resource) when { principal in [Role::\"auditor\", Operation::\"charge\"] };", `principal in Operation::"charge" is never true`},
		{"permit (principal is Role, action, resource);", `principal is Role is never true`},
		{"permit (principal, action, resource) when { resource is Principal };", `resource is Principal is never true`},
		{"permit (principal, action, resource) when { principal is Principal in Action::\"commit\" };", `principal in Action::"commit" is never true`},
		{"permit (principal, action, resource in Tenant::\"main\");", `resource in Tenant::"main" is never true`},
	}
	for _, tc := range cases {
		p, err := Parse([]byte(tc.text), testOperations)
		if err == nil || p != nil || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%.80q:\n got %v\nwant %s", tc.text, err, tc.want)
		}
	}
	// The same constructs parse successfully when the names that they refer to exist.
	good := `permit (principal is Principal in Role::"producer", action, resource in Operation::"charge")
when { context.payload has amount && context.payload.amount > 5 && context.payload["to"] like "*@*" && context.max_cost.usd_cents < 9 && context.auth.source == "nkey"
  && principal in [Role::"producer", Tenant::"main"] && Principal::"main/a" != principal && context.payload.amount.deep == 1 && context.version in [Operation::"mail"] };`
	if _, err := Parse([]byte(good), testOperations); err != nil {
		t.Error(err)
	}
	// A policy from the log parses successfully regardless of which operations currently exist. If
	// there are no operations at all, payload and cost attributes are not checked.
	const later = `permit (principal, action, resource == Operation::"gone") when { context.payload.gone == 1 && context.nothing == 2 };`
	if _, err := Parse([]byte(later), nil); err != nil {
		t.Error(err)
	}
	if _, err := Parse([]byte(`permit (principal, action, resource) when { context.payload.soon == 1 && context.max_cost.soon == 1 };`), []Operation{}); err != nil {
		t.Error(err)
	}
	var faults Faults
	_, err := Parse([]byte("permit (principal, action, resource);\npermit (principal, action == Action::\"a\", resource is X);"), nil)
	if !errors.As(err, &faults) || faults.In("policy.cedar").Error() != "policy.cedar:2: unknown action \"a\"; expected one of "+strings.Join(actions, ", ")+
		"\npolicy.cedar:2: unknown entity type X; expected Principal, Role, Tenant, Operation or Action" {
		t.Errorf("%v", faults.In("policy.cedar"))
	}
	_, err = Parse([]byte("permit (principal, action == Action::\"a\", resource);\npermit (principal, action == Action::\"b\", resource is X);"), nil)
	if err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Errorf("not all errors are reported: %v", err)
	}
	if _, err := Parse([]byte("permit (principal, action, resource == Operation::\"any\");"), nil); err != nil {
		t.Errorf("without a list of operations: %v", err)
	}
}

// Parse rejects a proposed policy file in which an unusual line break makes commented-out text look
// like a policy on the next line.
func TestMisleadingLineBreakInCommentIsRejected(t *testing.T) {
	const text = "permit (principal, action, resource); // \"all\nNOTE // no charges;END@id(\"no\") forbid (principal, action, resource);"
	for end, ok := range map[string]bool{"\n": true, "\r\n": true, "\r": false, "\v": false, "\f": false, "\u0085": false, "\u2028": false, "\u2029": false} {
		proposal := []byte("\ufeff" + strings.NewReplacer("END", end, "NOTE", "/* \" // */").Replace(text))
		p, err := Parse(proposal, testOperations)
		if ok && (err != nil || p.Decide(newRequest()).Allow) || !ok && (err == nil || !strings.Contains(err.Error(), "line 2: ") || !strings.Contains(err.Error(), "does not end this comment")) {
			t.Errorf("%q: %v", end, err)
		}
		if _, err := Parse(proposal, nil); err != nil {
			t.Errorf("as a logged policy, %q: %v", end, err)
		}
	}
	if _, err := Parse([]byte("permit (principal, action, resource)\rwhen { context.target != \"a//b\u2028c\" }; // end \r\r\n"), testOperations); err != nil {
		t.Error(err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(Default)
	f.Add(`@id("x") permit (principal is Principal in Role::"producer", action in [Action::"commit"], resource) when { context.payload has a } unless { -1 < 2 };`)
	for _, condition := range []string{`context.payload.amount + 1 > 2 && [1, "a"].contains(context.version) || context.target like "acc*"`, `principal in [Role::"producer"] && {a: 1} == {a: 1}`,
		`if context has task then context.payload == {"account": "acct_1", "amount": 1500} else -1 == 1`, `ip("127.0.0.1").isLoopback() && duration("1h") < duration("2h")`,
		`[1, 2].containsAll([context.version]) && ![].containsAny([1]) && [].isEmpty() && principal is Principal in Tenant::"main"`, `datetime("2026-01-01") >= datetime("2025-01-01")`} {
		f.Add("permit (principal, action, resource); @id(\"f\") forbid (principal, action, resource) when { " + condition + " };")
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := Parse([]byte(text), nil)
		if (p == nil) == (err == nil) {
			t.Fatal(p, err)
		}
		a, b := p.Decide(newRequest()), p.Decide(newRequest())
		if a.Allow != b.Allow || !slices.Equal(a.Determining, b.Determining) || !slices.Equal(a.Failed, b.Failed) {
			t.Fatalf("P2: %+v and %+v", a, b)
		}
		// If there are no evaluation errors and no decimals, the decision must equal Cedar's.
		if c := p.DecideAsCedar(newRequest()); len(c.Failed) == 0 && !strings.Contains(text, "decimal") && isPrintableASCII(strings.ReplaceAll(text, "\n", " ")) && !strings.Contains(text, `\`) &&
			(a.Allow != c.Allow || !slices.Equal(a.Determining, c.Determining) || len(a.Failed) > 0) {
			t.Fatalf("P3: got %+v, Cedar decides %+v", a, c)
		}
	})
}

// The JSON encoding of a request, which is stored in the log, contains the complete request
// (invariant P2).
func TestRequestJSON(t *testing.T) {
	r := newRequest(func(r *Request) {
		r.Context.Payload = map[string]any{"s": "x", "n": int64(5), "half": 0.5, "third": 1.0 / 3, "three": 3.0, "null": nil, "b": true,
			"list": []any{"b", "a", nil}, "deep": map[string]any{"__entity": "x", "n": nil}}
	})
	const want = `{"action":{"id":"commit","type":"Action"},"context":{"auth":{"source":"nkey","strength":"signature"},"max_cost":{"usd_cents":1500},` +
		`"payload":{"b":true,"deep":{"__entity":"x"},"half":{"__extn":{"arg":"0.5","fn":"decimal"}},"list":["b","a"],"n":5,"s":"x","third":"0.3333333333333333","three":3},` +
		`"target":"account/acct_1","task":"task-1","version":1},"parents":[{"id":"producer","type":"Role"},{"id":"main","type":"Tenant"}],` +
		`"principal":{"id":"main/producer","type":"Principal"},"resource":{"id":"charge","type":"Operation"}}`
	if got := string(r.JSON()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got := string(Request{}.JSON()); !strings.Contains(got, `"max_cost":{}`) || !strings.Contains(got, `"payload":{}`) {
		t.Errorf("got %s", got)
	}
}

func BenchmarkDecide(b *testing.B) {
	p := mustParse(b, Default)
	r := newRequest()
	b.ReportAllocs()
	for b.Loop() {
		if !p.Decide(r).Allow {
			b.Fatal("denied")
		}
	}
}

func BenchmarkRequestJSON(b *testing.B) {
	r := newRequest()
	b.ReportAllocs()
	for b.Loop() {
		r.JSON()
	}
}

// A policy file that is crafted to exhaust the parser's resources results in an ordinary error.
func TestDeeplyNestedPolicyDoesNotCrashParser(t *testing.T) {
	for _, deep := range []string{"(", "[", "!", "-", "{a:", "if ", "principal.a.", "1+", "@a"} {
		text := "permit (principal, action, resource) when { " + strings.Repeat(deep, (maxPolicyStatementBytes-100)/len(deep))
		if _, err := Parse([]byte(text), nil); err == nil {
			t.Errorf("%s: parsed", deep)
		}
	}
	sum := mustParse(t, "permit (principal, action, resource) when { 0"+strings.Repeat("+1", 20000)+" > 0 };")
	if !sum.Decide(newRequest()).Allow {
		t.Error("a long true condition is denied")
	}
}

func BenchmarkDecideAsCedar(b *testing.B) {
	p := mustParse(b, Default)
	r := newRequest()
	b.ReportAllocs()
	for b.Loop() {
		if !p.DecideAsCedar(r).Allow {
			b.Fatal("denied")
		}
	}
}
