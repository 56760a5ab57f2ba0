package replay

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An Explainer recomputes from the log why an effect needed an approval, and why it waited. The zero
// value is ready, and is safe for concurrent use.
type Explainer struct {
	parsed atomic.Pointer[parsedPolicy] // the last policy that was needed
}

type parsedPolicy struct {
	digest events.Digest
	policy *policy.Policy
}

// EndsWait reports whether an effect no longer waits after an event. [Explainer.Explain] needs no
// later event.
func EndsWait(ev *events.Event) bool {
	return slices.Contains([]events.Type{events.TypeDispatched, events.TypeSettled, events.TypeRefused, events.TypeUnknown}, ev.Type)
}

// Explain adds rulings and waits to items. `own` has the effect's events from the first on. The state may
// be any that includes them.
func (x *Explainer) Explain(s *aggregate.State, lookup Lookup, own []Record, items []wire.HistoryItem) {
	if len(own) == 0 {
		return
	}
	prepared, isPrepared := own[0].Event.Data.(events.Prepared)
	if !isPrepared {
		return
	}
	c := effectCase{Explainer: x, state: s, lookup: lookup, own: own, prepared: &prepared}
	for i, rec := range own {
		n := slices.IndexFunc(items, func(item wire.HistoryItem) bool { return item.Position == rec.Position })
		if n >= 0 {
			items[n].Unexplained = c.explain(i, &items[n]) != nil
		}
	}
}

// An effectCase has the inputs for explaining one effect.
type effectCase struct {
	*Explainer
	state    *aggregate.State
	lookup   Lookup
	own      []Record
	prepared *events.Prepared
}

func (c *effectCase) explain(i int, item *wire.HistoryItem) (err error) {
	switch d := c.own[i].Event.Data.(type) {
	case events.Prepared:
		if !c.isDecidedAtOnce() {
			item.Policy, err = c.findApprovalRules(c.own[i], d.Binding.PolicyRevision)
		}
	case events.Permitted:
		a := d.Permit.Authorization
		if a.Kind == events.AuthorizationApproval && a.PolicyRevision != c.prepared.Binding.PolicyRevision {
			item.Policy, err = c.findApprovalRules(c.own[i], a.PolicyRevision)
		}
	case events.Refused:
		if d.Reason == events.ReasonPolicyDenied {
			item.Policy, err = c.findDenyingRevision(c.own[i])
		}
	case events.Admitted:
		item.Waits, err = c.findWaits(i)
	default: // other events explain themselves
	}
	return err
}

// isDecidedAtOnce reports whether the entry that prepared the effect also permitted or refused it.
func (c *effectCase) isDecidedAtOnce() bool {
	if len(c.own) < 2 || c.own[1].Position.Seq != c.own[0].Position.Seq {
		return false
	}
	if d, isPermit := c.own[1].Event.Data.(events.Permitted); isPermit {
		return d.Permit.Authorization.Kind == events.AuthorizationPolicy
	}
	d, _ := c.own[1].Event.Data.(events.Refused)
	return d.Reason == events.ReasonPolicyDenied
}

var errRuleMissing = errors.New("the log lacks a rule that the effect used")

// policyAt returns the policy in force at an event, whose revision may be 0 for unknown. Before log format 3,
// a policy has no quorums.
func (c *effectCase) policyAt(at Record, revision int64) (d events.PolicyChanged, hasQuorums bool, err error) {
	d.Policy, d.PolicySHA256, d.Revision = c.state.Policy()
	if d.Revision == revision {
		return d, !c.state.IgnoresQuorums(), nil
	}
	found, err := c.lookup(topicPolicy, events.Position{}, at.Position)
	if found == nil {
		return d, false, cmp.Or(err, errRuleMissing)
	}
	d, _ = found.Event.Data.(events.PolicyChanged)
	return d, found.Format >= 3, nil
}

func (c *effectCase) findDenyingRevision(at Record) (*wire.Ruling, error) {
	if at.Position == (events.Position{Seq: c.own[0].Position.Seq, Index: c.own[0].Position.Index + 1}) {
		return &wire.Ruling{Revision: c.prepared.Binding.PolicyRevision, Decision: "deny"}, nil
	}
	d, _, err := c.policyAt(at, 0)
	if err != nil {
		return nil, err
	}
	return &wire.Ruling{Revision: d.Revision, Decision: "deny"}, nil
}

// findApprovalRules returns nil unless the policy in force at an event demanded an approval.
func (c *effectCase) findApprovalRules(at Record, revision int64) (*wire.Ruling, error) {
	d, hasQuorums, err := c.policyAt(at, revision)
	if err != nil {
		return nil, err
	}
	p, err := c.parse(d)
	if err != nil {
		return nil, err
	}
	request, err := c.buildRequest(at)
	if err != nil {
		return nil, err
	}
	commit := p.DecideIn(at.Format, request)
	request.Action = policy.ActionRequestApproval
	if commit.Allow || !p.DecideIn(at.Format, request).Allow {
		return nil, nil
	}
	ruling := &wire.Ruling{Revision: d.Revision, Decision: policy.ActionRequestApproval}
	for _, id := range commit.Determining {
		rule := wire.ApprovalRule{Policy: id, Approvals: 1}
		for _, q := range p.Quorums(commit) {
			if q.Policy == id && hasQuorums {
				rule.Approvals, rule.Group = q.Count, q.Group
			}
		}
		ruling.ApprovalRequiredBy = append(ruling.ApprovalRequiredBy, rule)
	}
	return ruling, nil
}

func (x *Explainer) parse(d events.PolicyChanged) (*policy.Policy, error) {
	if last := x.parsed.Load(); last != nil && last.digest == d.PolicySHA256 {
		return last.policy, nil
	}
	p, err := policy.Parse([]byte(d.Policy), nil)
	if err == nil {
		x.parsed.Store(&parsedPolicy{d.PolicySHA256, p})
	}
	return p, err
}

// buildRequest returns the request to commit the effect, as the ledger built it at an event.
func (c *effectCase) buildRequest(at Record) (policy.Request, error) {
	b, who := &c.prepared.Binding, &c.prepared.Context
	op := c.state.Operation(b.Operation, b.OperationVersion)
	if op == nil {
		return policy.Request{}, errRuleMissing
	}
	var versions operation.Versions
	for _, o := range c.state.Operations() {
		if o.Contract.Name == b.Operation {
			versions = append(versions, o.Contract)
		}
	}
	// Drop the versions that were registered later.
	for before := endOfLog; len(versions) > 1; {
		later, err := c.lookup(operationTopic(b.Operation), at.Position, before)
		if err != nil {
			return policy.Request{}, err
		}
		if later == nil {
			break
		}
		_, number := revisionOf(later.Event)
		versions, before = slices.DeleteFunc(versions, func(v *operation.Contract) bool { return v.Version == number }), later.Position
	}
	seen := policy.Context{Target: b.Resource, Task: b.TaskID, Version: b.OperationVersion, MaxCost: b.MaxCost, Auth: who.Auth, Subject: who.Subject,
		Payload: op.Contract.ExposedOf(c.prepared), Lacks: versions.Lack, Free: versions.Free}
	if at.Format >= 2 {
		seen.Supports = op.Contract.Guarantees()
	}
	return policy.Request{Action: policy.ActionCommit, Tenant: who.Tenant, Principal: who.Principal, Role: events.RoleProducer, Operation: b.Operation,
		Context: seen}, nil
}

// noticeableWait is the length from which a wait is reported although the log has no cause for it.
const noticeableWait = 2 * time.Second

// findWaits returns the waits that followed the admission with the given index, oldest first.
func (c *effectCase) findWaits(i int) (waits []wire.Wait, err error) {
	admitted, end := c.own[i], Record{Position: events.Position{Seq: c.state.Seq() + 1}}
	if n := slices.IndexFunc(c.own[i:], func(r Record) bool { return EndsWait(r.Event) }); n >= 0 {
		end = c.own[i+n]
	}
	if end.Position.Seq == admitted.Position.Seq {
		return nil, nil
	}
	if r := c.prepared.Binding.Retry; r != nil && r.DelayMS > 0 {
		since := c.own[0].Event.Time
		waits = append(waits, wire.Wait{Cause: wire.WaitDelay, Since: since, Until: since.Add(time.Duration(r.DelayMS) * time.Millisecond)})
	}
	for _, scope := range c.listPauseScopes() {
		pauses, err := c.findPauses(scope, admitted.Position, end.Position)
		if err != nil {
			return nil, err
		}
		waits = append(waits, pauses...)
	}
	start, err := c.lookup(topicStarts, admitted.Position, end.Position)
	if err != nil {
		return nil, err
	}
	if start != nil {
		waits = append(waits, wire.Wait{Cause: wire.WaitRestart, Since: start.Event.Time})
	}
	if len(waits) == 0 && end.Event != nil && end.Event.Time.Sub(admitted.Event.Time) >= noticeableWait {
		waits = append(waits, wire.Wait{Cause: wire.WaitOther, Since: admitted.Event.Time, Until: end.Event.Time})
	}
	slices.SortStableFunc(waits, func(a, b wire.Wait) int { return cmp.Compare(a.Since, b.Since) })
	return waits, nil
}

func (c *effectCase) listPauseScopes() []wire.PauseScope {
	b, who := &c.prepared.Binding, &c.prepared.Context
	scopes := []wire.PauseScope{{}, {Operation: b.Operation}, {Principal: who.Principal}}
	for t := c.state.Task(who.Tenant, b.TaskID); t != nil; t = c.state.Task(who.Tenant, t.Parent) {
		scopes = append(scopes, wire.PauseScope{TaskID: t.ID})
	}
	return scopes
}

// maxPauses limits the pauses that are reported for one scope. An effect can outlast any number.
const maxPauses = 20

// findPauses returns the newest pauses of a scope that were in force between two positions.
func (c *effectCase) findPauses(scope wire.PauseScope, admitted, end events.Position) (waits []wire.Wait, err error) {
	after, b := c.own[0].Position, &c.prepared.Binding
	op := c.state.Operation(b.Operation, b.OperationVersion)
	if b.Retry != nil || op == nil || op.Contract.KeepTrying { // no other effect can be prepared during a pause
		after = events.Position{}
	}
	var resumed events.Instant
	for before := end; admitted.Less(before) && len(waits) < maxPauses; {
		found, err := c.lookup(pauseTopic(c.prepared.Context.Tenant, scope), after, before)
		if found == nil {
			return waits, err
		}
		if d, isPause := found.Event.Data.(events.Paused); isPause {
			waits = append(waits, wire.Wait{Cause: wire.WaitPause, Since: found.Event.Time, Until: resumed, Scope: scope, Reason: d.Reason, By: found.Event.Actor})
		} else {
			resumed = found.Event.Time
		}
		before = found.Position
	}
	return waits, nil
}
