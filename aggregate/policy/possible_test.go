package policy

import "testing"

// Possible returns false only if the policy denies every request. If the decision depends on the
// content of the request, Possible returns true.
func TestPossibleIsFalseOnlyIfEveryRequestIsDenied(t *testing.T) {
	const producers = `permit (principal in Role::"producer", action == Action::"commit", resource is Operation);`
	for name, c := range map[string]struct {
		policy string
		want   bool
	}{
		"no policy":                         {``, false},
		"allowed":                           {producers, true},
		"another role":                      {`permit (principal in Role::"operator", action == Action::"commit", resource);`, false},
		"another action":                    {`permit (principal, action == Action::"observe", resource);`, false},
		"another operation":                 {`permit (principal, action, resource == Operation::"mail");`, false},
		"small amounts":                     {`permit (principal, action, resource) when { context.max_cost.usd_cents < 500 };`, true},
		"one account":                       {`permit (principal, action, resource) when { context.payload.account == "a" };`, true},
		"with a subject":                    {`permit (principal, action, resource) when { context has subject && context.subject == "anna" };`, true},
		"a field that the operation lacks":  {`permit (principal, action, resource) when { context.payload.to == "a" };`, false},
		"a unit that the operation lacks":   {`permit (principal, action, resource) when { context.max_cost.calls < 5 };`, false},
		"forbidden":                         {producers + `forbid (principal, action, resource == Operation::"charge");`, false},
		"large amounts forbidden":           {producers + `forbid (principal, action, resource) when { context.max_cost.usd_cents > 500 };`, true},
		"another operation forbidden":       {producers + `forbid (principal, action, resource == Operation::"mail");`, true},
		"forbidden for a missing guarantee": {producers + `forbid (principal, action, resource) unless { context.supports.contains("query") };`, false},
		"forbidden for any amount":          {producers + `forbid (principal, action, resource) when { context.max_cost.usd_cents > 500 || context.version == 1 };`, false},
		"forbidden in another version":      {producers + `forbid (principal, action, resource) when { context.max_cost.usd_cents > 500 && context.version == 2 };`, true},
		"forbidden by an evaluation error":  {producers + `forbid (principal, action, resource) when { context.version < "two" };`, false},
		"forbidden without a subject":       {producers + `forbid (principal, action, resource) unless { context has subject };`, true},
	} {
		r := newRequest(func(r *Request) {
			r.Context.Lacks = func(field string) bool { return field != "account" && field != "amount" }
		})
		if got := mustParse(t, c.policy).Possible(r); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
	if (*Policy)(nil).Possible(newRequest()) {
		t.Error("a nil policy allows a request")
	}
}
