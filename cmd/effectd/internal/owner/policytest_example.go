package owner

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An example is a request together with the expected decision.
type example struct {
	Name      string         `yaml:"name"`
	Principal string         `yaml:"principal"` // NAME or TENANT/NAME
	Role      string         `yaml:"role"`      // defaults to the principal's role in the user list
	Operation string         `yaml:"operation"`
	Version   int64          `yaml:"version"` // defaults to the operation's newest version
	Task      string         `yaml:"task"`
	Subject   string         `yaml:"subject"` // the person on whose behalf the effect is requested
	Key       string         `yaml:"key"`     // the default resource of a caller's operation
	Payload   map[string]any `yaml:"payload"`
	Auth      string         `yaml:"auth"` // "nkey" (the default) or "token"
	// if empty, "commit" is tried first, then "request_approval"
	Action string `yaml:"action"`
	Expect string `yaml:"expect"`
}

// These are the decisions that an example can expect. "allow" is valid only if the example
// specifies an action.
const (
	expectAllow = "allow"
	expectDeny  = "deny"
)

// An evaluator evaluates examples against a policy, using the ledger's contracts and users.
type evaluator struct {
	policy    *policy.Policy
	contracts []*operation.Contract
	users     []events.User
}

// evaluate returns the policy's decision for one example.
func (ev *evaluator) evaluate(q example) ExampleResult {
	a := ExampleResult{Name: q.Name, Expect: q.Expect, Asked: []actionDecision{}}
	request, err := ev.buildRequest(q)
	if err := cmp.Or(q.check(), err); err != nil {
		a.Err = err.Error()
		return a
	}
	steps := []policy.Step{{Action: q.Action, Decision: ev.policy.Decide(request)}}
	if q.Action == "" {
		steps = ev.policy.Steps(request)
	}
	if q.Action == policy.ActionRetry || q.Action == policy.ActionDismiss {
		if request.Role != events.RoleOperator {
			a.Got, a.OK = expectDeny, q.Expect == expectDeny
			return a
		}
		steps = ev.decideOversight(request)
	}
	a.Got = expectDeny
	for _, s := range steps {
		a.Asked = append(a.Asked, actionDecision{s.Action, s.Allow, ev.citePolicies(s.Determining), ev.citeErrors(s.Failed)})
		if s.Allow {
			a.Got = cmp.Or(q.Action, s.Action)
		}
	}
	if q.Action != "" && a.Got != expectDeny && q.Expect == expectAllow {
		a.Got = expectAllow
	}
	a.OK = a.Got == q.Expect
	return a
}

// decideOversight decides an action that needs no `permit`: unless it is forbidden, `observe` decides.
func (ev *evaluator) decideOversight(r policy.Request) []policy.Step {
	if d := ev.policy.Decide(r); !d.Allow && len(d.Determining) > 0 {
		return []policy.Step{{Action: r.Action, Decision: d}}
	}
	r.Action = policy.ActionObserve
	return []policy.Step{{Action: r.Action, Decision: ev.policy.Decide(r)}}
}

func (ev *evaluator) citePolicies(ids []string) []PolicyCitation {
	out := make([]PolicyCitation, len(ids))
	for i, id := range ids {
		out[i] = PolicyCitation{ID: id, Line: ev.policy.Line(id)}
	}
	return out
}

func (ev *evaluator) citeErrors(errors []events.PolicyError) []PolicyCitation {
	out := make([]PolicyCitation, len(errors))
	for i, e := range errors {
		out[i] = PolicyCitation{e.Policy, ev.policy.Line(e.Policy), e.Says}
	}
	return out
}

// check validates the example's auth source, action and expected decision.
func (ex *example) check() error {
	if ex.Auth != "" && ex.Auth != events.AuthNKey && ex.Auth != events.AuthToken {
		return fmt.Errorf("auth: must be %s or %s", events.AuthNKey, events.AuthToken)
	}
	valid := []string{policy.ActionCommit, policy.ActionRequestApproval, expectDeny}
	if ex.Action != "" {
		if !slices.Contains(policy.Actions(), ex.Action) {
			return fmt.Errorf("action: must be one of %s", strings.Join(policy.Actions(), ", "))
		}
		valid = []string{ex.Action, expectAllow, expectDeny}
	}
	if !slices.Contains(valid, ex.Expect) {
		return fmt.Errorf("expect: must be one of %s", strings.Join(valid, ", "))
	}
	return nil
}

// buildRequest builds the policy request that the ledger would evaluate for the example.
func (ev *evaluator) buildRequest(q example) (r policy.Request, err error) {
	tenant, name, ok := strings.Cut(q.Principal, "/")
	if !ok {
		tenant, name = string(home.DefaultTenant), q.Principal
	}
	r = policy.Request{Action: q.Action, Tenant: events.Tenant(tenant), Principal: events.Principal(name), Role: events.Role(q.Role),
		Operation: events.OperationName(q.Operation)}
	if !events.ValidToken(tenant) || !events.ValidToken(name) {
		return r, fmt.Errorf("principal: must be NAME or TENANT/NAME")
	}
	if r.Role == "" {
		i := slices.IndexFunc(ev.users, func(u events.User) bool { return u.Tenant == r.Tenant && u.Principal == r.Principal })
		if i < 0 {
			return r, fmt.Errorf("role: must be set because %s/%s is not in the user list", tenant, name)
		}
		r.Role = ev.users[i].Role
	}
	c := ev.findContract(q)
	if c == nil {
		return r, fmt.Errorf("operation: no contract has this name and version")
	}
	r.Context, err = buildPolicyContext(c, q)
	known := operation.VersionsOf(ev.contracts, c.Name)
	r.Context.Lacks, r.Context.Free = known.Lack, known.Free
	return r, err
}

// findContract returns the contract for the example's operation and version. If the example does
// not specify a version, findContract returns the newest one.
func (ev *evaluator) findContract(q example) (found *operation.Contract) {
	for _, c := range ev.contracts {
		if string(c.Name) == q.Operation && (q.Version == 0 || q.Version == c.Version) && (found == nil || c.Version > found.Version) {
			found = c
		}
	}
	return found
}

// buildPolicyContext derives the policy context from the contract and the example's payload.
func buildPolicyContext(c *operation.Contract, q example) (policy.Context, error) {
	out := policy.Context{Task: events.TaskID(q.Task), Subject: q.Subject, Version: c.Version, Supports: c.Guarantees(), Auth: events.Auth{Source: events.AuthNKey, Strength: "signature"}}
	if q.Auth == events.AuthToken {
		out.Auth = events.Auth{Source: events.AuthToken, Strength: "bearer"}
	}
	raw, err := json.Marshal(q.Payload) // a nil map becomes {}
	if err != nil {
		return out, fmt.Errorf("payload: %w", err)
	}
	canonical, err := events.Canonicalize(raw)
	if err != nil {
		return out, fmt.Errorf("payload: %w", err)
	}
	payload, err := operation.ParsePayload(canonical)
	if err == nil {
		err = c.Validate(payload)
	}
	if err != nil {
		return out, err
	}
	if out.Target, err = c.ResourceOfStep(payload, wire.StepOfKey(q.Key)); err == nil {
		out.MaxCost, err = c.Bound(payload)
	}
	out.Payload = c.Exposed(payload)
	return out, err
}
