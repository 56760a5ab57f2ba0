package aggregate

import (
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// View is the reply about an effect as of ledger time at: what time, a closed
// task or a cancelled run has ended shows as ended before the log says so.
func (s *State) View(e *Effect, at events.Instant) *wire.Effect {
	p := e.Prepared
	v := &wire.Effect{
		EffectID: e.ID, State: e.State, Operation: e.Operation(), Version: p.Binding.OperationVersion,
		Tenant: e.Tenant, Principal: e.Principal, TaskID: e.TaskID(), RunID: p.Context.RunID, CausalID: p.Context.CausalID, Subject: p.Context.Subject,
		Resource: p.Binding.Resource, BindingDigest: p.BindingDigest, IntentSHA256: e.IntentSHA256(), IdempotencyKey: p.Binding.IdempotencyKey,
		MaxCost: p.Binding.MaxCost, Require: p.Require, Preview: p.Preview, Previewed: p.Previewed, Reservation: e.lines(), Acknowledged: e.Acknowledged, Contradicted: e.Contradicted,
		CreatedAt: e.CreatedAt, UpdatedAt: e.UpdatedAt, ExpiresAt: e.ExpiresAt(), Position: s.head.Last,
	}
	if op := s.contract(&p.Binding); op != nil {
		if sent := op.Contract.KeySent(v.IdempotencyKey); sent != v.IdempotencyKey {
			v.KeySent = string(sent)
		}
	}
	if e.Admission != nil {
		receipt := e.Admission.Receipt
		v.Receipt = &receipt
	}
	if e.Claim != nil {
		v.IdempotencyUntil = e.Claim.IdempotencyUntil
	}
	if e.Unknown != nil && e.State == wire.StateUnknown {
		v.Evidence = e.Unknown.Evidence
		v.Unknown = &wire.Unknown{Reason: e.Unknown.Reason, Since: e.Unknown.Since, Evidence: e.Unknown.Evidence}
	}
	for _, a := range e.Attempts {
		v.Attempts = append(v.Attempts, wire.Attempt{AttemptID: a.AttemptID, Method: a.Method, Result: a.Result, Deadline: a.Deadline,
			Evidence: a.Evidence, Unanswered: a.Unanswered})
	}
	if e.Refused != nil {
		v.Reason, v.Detail = e.Refused.Reason, e.Refused.Detail
	}
	if d := e.Settled; d != nil {
		evidence := d.Evidence
		evidence.ResultSealed = "" // the node opens it into Result
		v.Outcome, v.Means, v.Reason, v.Evidence, v.ProviderRef = d.Outcome, d.Means, d.Reason, &evidence, d.ProviderRef
		v.Cost, v.Overrun, v.CostInvalid, v.Late = d.Cost, d.Overrun, d.CostInvalid, d.Late
	}
	if c := e.Completion; c != nil {
		v.Completion = &wire.Completion{Outcome: c.Outcome, Reason: c.Reason, Evidence: c.Evidence, Cost: c.Cost, CostInvalid: c.CostInvalid,
			ProviderRef: c.ProviderRef, At: c.At}
		v.Completion.Evidence.ResultSealed = ""
	}
	v.Result, v.AuditIncomplete = e.resultEvidence().Result, e.AuditIncomplete()
	s.showLapse(e, v, at)
	s.showStep(e, v, at)
	v.AdmitError = e.admitErrorView(v.State)
	v.Permit = permitView(e, v)
	if v.Permit.State == wire.PermitPendingState {
		if who := s.approvers(e, at); len(who) > 0 {
			v.Permit.Approvers = &who
		}
	}
	return v
}

// showLapse shows at once what the ledger will record by itself within seconds.
func (s *State) showLapse(e *Effect, v *wire.Effect, at events.Instant) {
	if !e.beforeAdmission() {
		return
	}
	if reason := s.lapsed(e, at); reason != "" {
		v.State, v.Reason = wire.StateRefused, reason
	}
}

func permitView(e *Effect, v *wire.Effect) *wire.Permit {
	p := &wire.Permit{State: wire.PermitPendingState}
	if e.Permit != nil {
		a := &e.Permit.Authorization
		p.ID, p.Kind, p.Approver, p.ExpiresAt = e.Permit.ID, a.Kind, a.Approver, e.Permit.ExpiresAt
		p.State = wire.PermitIssued
	}
	switch {
	case e.Admission != nil:
		p.State = wire.PermitConsumed
	case v.State == wire.StateRefused && v.Reason == events.ReasonExpired:
		p.State = wire.PermitExpired
	case v.State == wire.StateRefused && e.Permit != nil:
		p.State = wire.PermitRevoked
	case v.State == wire.StateRefused:
		p.State = wire.PermitRefused
	}
	return p
}

// CollectedView is what remains of an effect that left the live state.
func (s *State) CollectedView(c *Causal) *wire.Effect {
	v := &wire.Effect{EffectID: c.EffectID, State: c.State, Outcome: c.Outcome, RunID: c.RunID, CausalID: c.CausalID,
		Tenant: c.Tenant, Principal: c.Principal, Position: s.head.Last}
	if c.Retry != nil {
		v.RetryNumber = c.Retry.Number
	}
	if latest := s.step(c).latest(); latest.EffectID != c.EffectID {
		v.LatestAttempt = latest.EffectID
	}
	return v
}

// TaskView is the reply about a task.
func (s *State) TaskView(t *Task) *wire.Task {
	v := &wire.Task{TaskID: t.ID, Parent: t.Parent, Holders: s.holders(t), ExpiresAt: t.ExpiresAt, Closed: t.Closed, Exposure: t.Exposure, Require: t.Require,
		Budgets: map[events.Unit]wire.Budget{}, Position: s.head.Last}
	chain := s.ancestry(t.Tenant, t.ID)
	for u, a := range t.Accounts {
		v.Budgets[u] = wire.Budget{Max: a.Max, Reserved: a.Reserved, Spent: a.Spent, Unknown: a.Unknown, Available: available(chain, u)}
	}
	return v
}

// RunView is the reply about a run as of ledger time at: it counts effects in the
// states that [State.View] shows.
func (s *State) RunView(r *Run, at events.Instant) *wire.Run {
	v := &wire.Run{RunID: r.ID, Principal: r.Principal, Outcome: r.Outcome, Cancelled: r.Cancelled, Effects: map[wire.State]int64{}, Position: s.head.Last}
	if r.Cancelled {
		v.Outcome = events.RunOutcomeCancelled // the only one it can have
	}
	for _, e := range s.endings(r.Tenant, r.ID, at) {
		v.Effects[e.State] += e.Effects
		v.Outcomes = counted(v.Outcomes, e.Outcome, e.Effects)
		v.Completions = counted(v.Completions, e.Completion, e.Effects)
		if e.Accepted {
			v.Accepted += e.Effects
		}
		if e.AuditIncomplete {
			v.AuditIncomplete += e.Effects
		}
	}
	return v
}

// counted counts so many more of an outcome, if there is one.
func counted(in map[events.Outcome]int64, o events.Outcome, n int64) map[events.Outcome]int64 {
	if o == "" {
		return in
	}
	if in == nil {
		in = map[events.Outcome]int64{}
	}
	in[o] += n
	return in
}

// OperationView is the reply about a contract version.
func (s *State) OperationView(o *Operation) wire.Operation {
	v := o.View()
	if until := s.Recognized(o.Contract); until != Never {
		v.Until = until
	}
	return v
}

// View is [State.OperationView] without until when the operation takes new effects.
//
// Deprecated: use [State.OperationView].
func (o *Operation) View() wire.Operation {
	k := o.Contract
	return wire.Operation{Name: k.Name, Version: k.Version, Digest: k.Digest, Description: k.Description,
		Adapter: k.Kind, Retired: o.Retired, Input: k.Input, Units: k.Units, Cost: k.BoundText(), Outcomes: k.Classifies(), Supports: k.Supports()}
}

// MaySee reports whether a principal may read an effect: its producer; and,
// where policy lets them observe, the operators, auditors and approvers of the
// tenant. For anybody else it does not exist.
func (s *State) MaySee(c Caller, e *Effect) bool {
	user, known := s.User(c.Actor())
	if !known || e == nil || e.Tenant != c.Tenant {
		return false
	}
	switch user.Role {
	case events.RoleProducer:
		return e.Principal == c.Principal && s.Owned(e)
	case events.RoleOperator, events.RoleAuditor, events.RoleApprover:
		op := s.contract(&e.Prepared.Binding)
		if op == nil {
			return true
		}
		allowed, _ := s.ask(policy.ActionObserve, user, op.Contract, s.policyContext(e, op.Contract))
		return allowed.Allow
	}
	return false
}

// MaySeeTask reports whether a principal may read a task: its holders, who opened
// it, and the operators and auditors of the tenant.
func (s *State) MaySeeTask(c Caller, t *Task) bool {
	user, known := s.User(c.Actor())
	if !known || t == nil || t.Tenant != c.Tenant {
		return false
	}
	return s.Holds(t, c.Actor()) || s.opened(t, c.Actor()) || user.Role == events.RoleOperator || user.Role == events.RoleAuditor
}
