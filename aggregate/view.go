package aggregate

import (
	"cmp"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// View returns the API representation of an effect at the given ledger time. If the effect has
// expired, or its task or run has been closed, the view already shows it as terminated, even if the
// log has not recorded that yet.
func (s *State) View(e *Effect, at events.Instant) *wire.Effect {
	p := e.Prepared
	v := &wire.Effect{
		EffectID: e.ID, State: e.State, Operation: e.Operation(), Version: p.Binding.OperationVersion,
		Tenant: e.Tenant, Principal: e.Principal, TaskID: e.TaskID(), RunID: p.Context.RunID, CausalID: p.Context.CausalID, Subject: p.Context.Subject,
		Resource: p.Binding.Resource, BindingDigest: p.BindingDigest, IntentSHA256: e.IntentSHA256(), IdempotencyKey: p.Binding.IdempotencyKey,
		MaxCost: p.Binding.MaxCost, Require: p.Require, Preview: p.Preview, Previewed: p.Previewed, Reservation: e.reservation(), Acknowledged: e.Acknowledged, Contradicted: e.Contradicted,
		CreatedAt: e.CreatedAt, UpdatedAt: e.UpdatedAt, ExpiresAt: e.ExpiresAt(), Position: s.head.Last,
	}
	v.Tool, v.Guarded = s.toolOf(e)
	v.TokenID, v.StepEnded, v.Unapplied = p.Context.Auth.TokenID, e.StepEnded, s.openWarning(e.ID)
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
		v.SentAt, v.IdempotencyUntil = e.Claim.At, e.Claim.IdempotencyUntil
	}
	v.ByCaller = e.IsCall()
	if v.ByCaller && e.Claim != nil {
		v.Deadline, v.Process = e.Claim.deadline(), e.Claim.Process
	}
	v.MayBeRunning = e.mayBeRunning()
	if e.Unknown != nil && e.State == wire.StateUnknown {
		v.Evidence = e.Unknown.Evidence
		v.Unknown = &wire.Unknown{Reason: e.Unknown.Reason, Since: e.Unknown.Since, Evidence: e.Unknown.Evidence}
	}
	for _, a := range e.Attempts {
		v.Attempts = append(v.Attempts, wire.Attempt{AttemptID: a.AttemptID, Method: a.Method, Result: a.Result, Deadline: a.Deadline,
			Evidence: a.Evidence, Unanswered: a.Unanswered})
	}
	if e.Refused != nil {
		v.Reason, v.Detail, v.Refusal = e.Refused.Reason, e.Refused.Detail, refusalView(e.Refused)
	}
	if d := e.Settled; d != nil {
		evidence := d.Evidence
		evidence.ResultSealed = "" // the node decrypts this value into the Result field
		v.Outcome, v.Means, v.Reason, v.Evidence, v.ProviderRef = d.Outcome, d.Means, d.Reason, &evidence, cmp.Or(d.ProviderRef, e.corroboratedRef())
		v.Cost, v.Overrun, v.CostInvalid, v.Late = d.Cost, d.Overrun, d.CostInvalid, d.Late
		v.Charged, v.Corrections, v.ContradictionsOpen = nilIfEmpty(e.currentCost()), e.correctionViews(), e.OpenContradictions()
		addDenialCause(d, v)
		v.LateJob = e.hasLateJob()
	}
	if c := e.Completion; c != nil {
		v.Completion = &wire.Completion{Outcome: c.Outcome, Reason: c.Reason, Evidence: c.Evidence, Cost: c.Cost, Released: c.Released, CostInvalid: c.CostInvalid,
			ProviderRef: c.ProviderRef, At: c.At}
		v.Completion.Evidence.ResultSealed = ""
	}
	v.Result, v.AuditIncomplete = e.resultEvidence().Result, e.AuditIncomplete()
	v.BusinessKey = e.BusinessKey()
	if d := s.shownDuplicate(e, at); d != nil && d.SameProducer {
		v.DuplicateOf = d.Of // for other producers, see [State.DuplicateOf]
	}
	s.markRefusedIfLapsed(e, v, at)
	s.addPauseToView(e, v)
	s.addDelayToView(e, v, at)
	v.RetriedBy, v.Dismissed = e.retriedBy(), e.Dismissed
	s.addAdvice(e, v, at)
	v.NotDone = s.ifStillWanted(s.notDoneOf(e, at)).view(at)
	v.AlreadySent = e.AlreadySent || s.isListedCall(e, v)
	v.AdmitError = e.admitErrorView(v.State)
	if v.State == wire.StatePrepared {
		v.BlockedBy = s.forecastRefusal(e, at)
	}
	v.Permit = newPermitView(e, v)
	s.addApprovalsToView(e, v.Permit, at)
	return v
}

// HasLapsed reports whether the view of e shows it as refused before a sweep has recorded that.
func (s *State) HasLapsed(e *Effect, at events.Instant) bool {
	return e.isBeforeAdmission() && s.lapseReason(e, at) != ""
}

// markRefusedIfLapsed updates v to show the effect as refused if it has expired or otherwise lost
// its authorization. This makes the refusal visible before the next sweep records it.
func (s *State) markRefusedIfLapsed(e *Effect, v *wire.Effect, at events.Instant) {
	if !e.isBeforeAdmission() {
		return
	}
	if reason := s.lapseReason(e, at); reason != "" {
		v.State, v.Reason = wire.StateRefused, reason
	}
}

func newPermitView(e *Effect, v *wire.Effect) *wire.Permit {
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

// CollectedView returns the API representation of a garbage-collected effect.
func (s *State) CollectedView(c *Causal) *wire.Effect {
	v := &wire.Effect{EffectID: c.EffectID, State: c.State, Outcome: c.Outcome, RunID: c.RunID, CausalID: c.CausalID,
		Tenant: c.Tenant, Principal: c.Principal, Position: s.head.Last, Collected: true}
	if c.Retry != nil {
		v.RetryNumber = c.Retry.Number
	}
	v.Undone = c.Undone && !s.hasUnapplied(c.EffectID)
	attempts := s.step(c)
	if latest := attempts.latest(); latest.EffectID != c.EffectID {
		v.LatestAttempt = latest.EffectID
	}
	v.Advice, v.StepInDoubt, v.Unapplied = s.stepAdvice(attempts, s.head.Time), s.collectedStanding(c, attempts).inDoubt, s.openWarning(c.EffectID)
	if c.Call != nil {
		v.ByCaller, v.SentAt, v.Replaceable = true, c.Call.ClaimedAt, v.LatestAttempt == "" && v.Advice == wire.AdviceNewStep
	}
	v.NotDone = s.ifStillWanted(s.collectedNotDone(c.EffectID)).collectedView(s.head.Time)
	v.Verdict = s.review(attempts, Conditions{}, s.head.Time).verdict(c.EffectID)
	v.Fate = v.Verdict.Fate
	return v
}

// TaskView returns the API representation of a task as of the last entry.
func (s *State) TaskView(t *Task) *wire.Task { return s.TaskViewAt(t, s.head.Time, LimitScope{}) }

// ScopeOf returns the default scope for showing limit usage to the caller. A producer sees its own
// usage.
func (s *State) ScopeOf(c Caller) LimitScope {
	if user, _ := s.User(c.Actor()); user.Role == events.RoleProducer {
		return LimitScope{Principal: c.Principal}
	}
	return LimitScope{}
}

// TaskViewAt returns the API representation of a task, including its limit usage at the given
// ledger time.
func (s *State) TaskViewAt(t *Task, at events.Instant, of LimitScope) *wire.Task {
	v := &wire.Task{TaskID: t.ID, Parent: t.Parent, Holders: s.activeHolders(t), ExpiresAt: t.ExpiresAt, Closed: t.Closed, Exposure: t.Exposure, Require: t.Require,
		Budgets: map[events.Unit]wire.Budget{}, Revision: t.Revision(), Limits: s.LimitStatuses(t, at, of), Position: s.head.Last}
	if t.Zone != nil {
		v.Timezone = t.Zone.Name
	}
	chain := s.taskWithAncestors(t.Tenant, t.ID)
	for _, ancestor := range chain[min(1, len(chain)):] {
		v.InheritedLimits = append(v.InheritedLimits, s.LimitStatuses(ancestor, at, of)...)
	}
	for u, a := range t.Accounts {
		v.Budgets[u] = wire.Budget{Max: a.Max, Reserved: a.Reserved, Spent: a.Spent, Unknown: a.Unknown, Available: availableBudget(chain, u)}
	}
	return v
}

// RunView returns the API representation of a run at the given ledger time. Effects are counted by
// the state that [State.View] reports for them.
func (s *State) RunView(r *Run, at events.Instant) *wire.Run {
	v := &wire.Run{RunID: r.ID, Principal: r.Principal, Outcome: r.Outcome, Cancelled: r.Cancelled, Effects: map[wire.State]int64{}, Position: s.head.Last}
	if r.Cancelled {
		v.Outcome = events.RunOutcomeCancelled // a cancelled run cannot have any other outcome
	}
	for _, e := range s.countEffectsByOutcome(r.Tenant, r.ID, int64(s.grouped), at) {
		v.Effects[e.State] += e.Effects
		v.Outcomes = addCount(v.Outcomes, e.Outcome, e.Effects)
		v.Completions = addCount(v.Completions, e.Completion, e.Effects)
		if e.Accepted {
			v.Accepted += e.Effects
		}
		if e.Contradicted {
			v.Contradicted += e.Effects
		}
		if e.AuditIncomplete {
			v.AuditIncomplete += e.Effects
		}
	}
	return v
}

// addCount adds n to the count of an outcome, unless the outcome is empty.
func addCount(in map[events.Outcome]int64, o events.Outcome, n int64) map[events.Outcome]int64 {
	if o == "" {
		return in
	}
	if in == nil {
		in = map[events.Outcome]int64{}
	}
	in[o] += n
	return in
}

// OperationView returns the API representation of a contract version.
func (s *State) OperationView(o *Operation) wire.Operation {
	v := o.View()
	if s.Format() < 7 {
		delete(v.Supports, string(events.GuaranteeSentByNode))
	}
	v.Exposes = append([]string{}, o.Contract.Exposes...)
	if u := s.keyContract(o.Contract).Unique; u != nil {
		v.Unique = &wire.Unique{Key: u.Key, WithinMS: u.Within.Milliseconds(), Duplicate: "refuse", Approvals: u.Approvals, Approvers: u.Approvers}
		if u.Approval {
			v.Unique.Duplicate = "approval"
		}
	}
	if w := o.Contract.Wrapped; w != nil {
		v.Wrapped = &wire.Wrapped{Server: w.Server, Tool: o.Contract.MCP.Tool}
	}
	if until := s.Recognized(o.Contract); until != Never {
		v.Until = until
	}
	return v
}

// View is like [State.OperationView], but does not set Until.
//
// Deprecated: use [State.OperationView].
func (o *Operation) View() wire.Operation {
	k := o.Contract
	return wire.Operation{Name: k.Name, Version: k.Version, Digest: k.Digest, Description: k.Description,
		Adapter: k.Kind, Retired: o.Retired, Input: k.Input, Units: k.Units, Cost: k.BoundText(), Outcomes: k.Classifies(), Supports: k.Supports(),
		ReadOnly: k.ReadOnly, ReturnResponse: k.ReturnResponse}
}

// MaySee reports whether a principal is allowed to read an effect. An effect is always visible to
// its producer. It is also visible to the tenant's operators, auditors and approvers if the policy
// allows them the "observe" action. All other callers must be told that the effect does not exist.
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
		allowed, _ := s.authorize(policy.ActionObserve, user, op.Contract, s.policyContext(e, op.Contract))
		return allowed.Allow
	}
	return false
}

// MaySeeTask reports whether a principal is allowed to read a task. A task is visible to its
// holders, to the principal that opened it, and to the tenant's operators and auditors.
func (s *State) MaySeeTask(c Caller, t *Task) bool {
	user, known := s.User(c.Actor())
	if !known || t == nil || t.Tenant != c.Tenant {
		return false
	}
	return s.Holds(t, c.Actor()) || s.isOpener(t, c.Actor()) || user.Role == events.RoleOperator || user.Role == events.RoleAuditor
}
