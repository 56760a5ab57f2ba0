package aggregate

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Views
//
// Clients never see the state's records. A view is the API's representation of an effect, a task, a
// run or an operation, and is computed when it is read. This chapter builds views, decides who may
// see an effect or a task, and provides the values by which lists search and filter.
//
// For example, an effect expires at noon while it waits for an approval. A read just after noon
// shows it as refused, although no sweep has recorded that yet. The effect has lapsed: its reason
// is permanent, so the log will agree. A refusal by a changed policy is not shown early, because
// the owner could revert the change.
//
// A producer sees its own effects. Operators, auditors and approvers see those that the policy lets
// them observe, and anyone else is told that the effect does not exist. The chapter has no numbered
// invariant.
//
// view_totals.go has the counts that spare reports a scan: a [Total] for each producer and
// operation, and a [Tally] for each run, which [FinishRun] also reads. Other chapters add their
// parts to an effect's view, such as advice.go and approval_view.go. See specification sections 6,
// 12.
//
// Replay: Apply reaches [State.HasLapsed] and [State.MaySee], and updates the totals and tallies.
// Those counts are part of no digest, but the record of a collected effect keeps fields of
// [Effect.status]. The rest only serves reads, which aggregate/audit does not check.

// View returns the API representation of an effect at the given ledger time. If the effect has
// expired, or its task or run has been closed, the view already shows it as terminated, even if the
// log has not recorded that yet.
func (s *State) View(e *Effect, at events.Instant) *wire.Effect {
	p := e.Prepared
	v := &wire.Effect{
		EffectID: e.ID, State: e.State, Operation: e.Operation(), Version: p.Binding.OperationVersion,
		Tenant: e.Tenant, Principal: e.Principal, TaskID: e.TaskID(), RunID: p.Context.RunID, CausalID: p.Context.CausalID, Step: e.FirstCausalID(), Subject: p.Context.Subject,
		Resource: p.Binding.Resource, BindingDigest: p.BindingDigest, IntentSHA256: e.IntentSHA256(), IdempotencyKey: p.Binding.IdempotencyKey,
		MaxCost: p.Binding.MaxCost, Require: p.Require, Preview: p.Preview, Previewed: p.Previewed, Reservation: e.reservation(), Acknowledged: e.Acknowledged, Contradicted: e.Contradicted,
		CreatedAt: e.CreatedAt, UpdatedAt: e.UpdatedAt, ExpiresAt: e.ExpiresAt(), Position: s.head.Last,
	}
	v.Tool, v.Guarded = s.toolOf(e)
	v.Returned, v.Deferred, v.FromGap = e.returnView(), e.Deferred, p.Binding.FromGap
	if report := s.reportOfKey(e); report != nil {
		v.KeyReported = report.Outcome
	}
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
	if e.StepEnded != nil || v.State.Terminal() && v.Advice != wire.AdviceDone {
		s.addReservation(e.causalRecord(), v, at)
	}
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
	case v.State == wire.StateRefused, e.Permit == nil && e.Unknown != nil: // after a gap, nobody can approve it
		p.State = wire.PermitRefused
	}
	return p
}

// CollectedView returns the API representation of a garbage-collected effect.
func (s *State) CollectedView(c *Causal) *wire.Effect {
	v := &wire.Effect{EffectID: c.EffectID, State: c.State, Outcome: c.Outcome, RunID: c.RunID, CausalID: c.CausalID, Step: c.StepName(),
		Tenant: c.Tenant, Principal: c.Principal, Position: s.head.Last, Collected: true, FromGap: c.FromGap}
	if c.Retry != nil {
		v.RetryNumber = c.Retry.Number
	}
	v.Undone = c.Undone && !s.hasUnapplied(c.EffectID)
	attempts := s.step(c)
	if latest := attempts.latest(); latest.EffectID != c.EffectID {
		v.LatestAttempt = latest.EffectID
	}
	v.Advice, v.StepInDoubt, v.Unapplied = s.stepAdvice(attempts, s.head.Time), s.collectedStanding(c, attempts).inDoubt, s.openWarning(c.EffectID)
	v.Advice = s.shownAdvice(s.Effect(attempts.latest().EffectID), v.Advice, s.head.Time)
	if c.Call != nil {
		v.ByCaller, v.SentAt, v.Replaceable = true, c.Call.ClaimedAt, v.LatestAttempt == "" && v.Advice == wire.AdviceNewStep
	}
	v.NotDone = s.ifStillWanted(s.collectedNotDone(c.EffectID)).collectedView(s.head.Time)
	v.Verdict = s.review(attempts, Conditions{}, s.head.Time).verdict(c.EffectID)
	v.Fate = v.Verdict.Fate
	s.addReservation(c, v, s.head.Time)
	return v
}

// CollectedViewWithRequest is like [State.CollectedView], but adds the members that a list shows.
func (s *State) CollectedViewWithRequest(c *Causal, request *Effect) *wire.Effect {
	v := s.CollectedView(c)
	b, asked := &request.Prepared.Binding, &request.Prepared.Context
	v.Operation, v.Version, v.TaskID, v.Resource, v.MaxCost = b.Operation, b.OperationVersion, b.TaskID, b.Resource, b.MaxCost
	v.Subject, v.TokenID, v.CreatedAt, v.IdempotencyKey = asked.Subject, asked.Auth.TokenID, request.CreatedAt, b.IdempotencyKey
	if op := s.Operation(b.Operation, b.OperationVersion); op != nil && op.Contract.KeySent(b.IdempotencyKey) != b.IdempotencyKey {
		v.KeySent = string(op.Contract.KeySent(b.IdempotencyKey))
	}
	if c.Completion != "" {
		v.Completion = &wire.Completion{Outcome: c.Completion}
	}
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
	v := o.view()
	if s.Format() < formatWithSentByNode {
		delete(v.Supports, string(events.GuaranteeSentByNode))
	}
	v.Exposes = append([]string{}, o.Contract.Exposes...)
	v.Closed, v.Lacks = !o.Retired && !o.TakesNewSteps(), s.MissingSafeguards(o)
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

// view is the part of [State.OperationView] that depends only on the contract.
func (o *Operation) view() wire.Operation {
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

// A Search matches effects by a substring of their resource, step, run, business key or references:
// those of the provider, and those that an operator cited as evidence. Strings are normalized like
// business keys, so matching is case-insensitive. The zero Search matches every effect.
// In a [State.ListedView], it also matches the directory and the short arguments.
type Search struct{ term string }

// SearchFor returns a Search for the given text.
func SearchFor(text string) Search { return Search{operation.NormalizeKey(text)} }

// String returns the normalized text.
func (s Search) String() string { return s.term }

// Matches reports whether any searchable field of x contains the search text.
func (s Search) Matches(x *wire.Effect) bool {
	return s.term == "" || s.occursIn(x.Resource) || s.occursIn(string(x.CausalID)) || s.occursIn(string(x.RunID)) || s.occursIn(x.ProviderRef) ||
		s.occursIn(x.BusinessKey) || x.Completion != nil && (s.occursIn(x.Completion.ProviderRef) || s.occursIn(x.Completion.Evidence.Reference)) ||
		s.occursIn(x.Directory) || s.occursIn(x.ShortArguments) ||
		x.Evidence != nil && s.occursIn(x.Evidence.Reference) ||
		x.Returned != nil && s.occursIn(x.Returned.ProviderRef) ||
		slices.ContainsFunc(x.Deferred, func(d events.EvidenceDeferred) bool { return s.occursIn(d.ProviderRef) }) ||
		slices.ContainsFunc(x.Corrections, func(c wire.Correction) bool { return s.occursIn(c.Evidence.Reference) }) ||
		slices.ContainsFunc(x.Contradicted, func(c events.Contradicted) bool { return s.occursIn(c.ProviderRef) || s.occursIn(c.Evidence.Reference) })
}

// OtherReferences returns the references that a [Search] finds in addition to the provider
// references of the effect's settlement and completion. A return's is always among them, so that
// a summary tells a returned effect from a plain success.
func (e *Effect) OtherReferences() (all []string) {
	if e.Settled != nil {
		all = append(all, e.Settled.Evidence.Reference)
	}
	if e.Completion != nil {
		all = append(all, e.Completion.Evidence.Reference)
	}
	for _, c := range e.Corrections {
		all = append(all, c.Evidence.Reference)
	}
	for _, c := range e.Contradicted {
		all = append(all, c.ProviderRef, c.Evidence.Reference)
	}
	all = append(all, e.returnedRef())
	return slices.DeleteFunc(all, func(ref string) bool { return ref == "" })
}

func (s Search) occursIn(text string) bool {
	return text != "" && strings.Contains(operation.NormalizeKey(text), s.term)
}

// ListedCost returns the cost by which lists filter an effect. It is the current cost of a settled
// effect, and the maximum cost of any other. The caller must not modify the result.
func (e *Effect) ListedCost() events.Amounts {
	if e.State == wire.StateSettled {
		return e.currentCost()
	}
	return e.Prepared.Binding.MaxCost
}

// FieldValues returns the names and values by which a [wire.FieldFilter] finds an effect. They include
// each element of an array.
func (s *State) FieldValues(p *events.Prepared) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for name, value := range s.listedFields(p) {
			if !yield(name, wire.FieldText(value)) {
				return
			}
			if value[0] != '[' {
				continue
			}
			for _, element := range childrenOf(value) {
				if !yield(name, wire.FieldText(element)) {
					return
				}
			}
		}
	}
}

// ShownFields returns those of the named exposed fields that an effect has, or nil if it has none. The
// caller must check that the reader may see the effect and read the log.
func (s *State) ShownFields(p *events.Prepared, names []string) (shown map[string]events.Raw) {
	for name, value := range s.listedFields(p) {
		if !slices.Contains(names, name) && !slices.Contains(names, wire.AnyField) {
			continue
		}
		if shown == nil {
			shown = map[string]events.Raw{}
		}
		shown[name] = value
	}
	return shown
}

// listedFields returns the exposed fields that a list can compare and show. They come from the log's
// entry alone, so shredding does not change them.
func (s *State) listedFields(p *events.Prepared) iter.Seq2[string, events.Raw] {
	return func(yield func(string, events.Raw) bool) {
		op, logged := s.contract(&p.Binding), p.Payload
		if p.PayloadRef != "" {
			logged = p.Exposed
		}
		if op == nil || !bytes.HasPrefix(logged, []byte("{")) {
			return
		}
		for name, value := range childrenOf(logged) {
			if isListedField(op.Contract, name) && !yield(name, value) {
				return
			}
		}
	}
}

// isListedField leaves out the arguments of a guarded call and their digest, because they may contain
// credentials.
func isListedField(c *operation.Contract, name string) bool {
	isArgument := c.Guarded && strings.HasPrefix(name, "arguments")
	return !isArgument && slices.Contains(c.Exposes, name)
}

var childDecoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// childrenOf returns the members of a JSON object, or the elements of an array with empty names.
func childrenOf(parent events.Raw) iter.Seq2[string, events.Raw] {
	return func(yield func(string, events.Raw) bool) {
		d := childDecoders.Get().(*jsontext.Decoder)
		defer childDecoders.Put(d)
		d.Reset(bytes.NewReader(parent), jsontext.AllowDuplicateNames(true))
		// next returns a part of parent, or nil at its end.
		next := func() events.Raw {
			if kind := d.PeekKind(); kind == '}' || kind == ']' {
				return nil
			}
			value, err := d.ReadValue()
			if err != nil {
				return nil
			}
			end := int(d.InputOffset())
			return parent[end-len(value) : end : end]
		}
		_, _ = d.ReadToken() // an error recurs in the next read
		for {
			name := ""
			if parent[0] == '{' {
				name = wire.FieldText(next())
			}
			if value := next(); value == nil || !yield(name, value) {
				return
			}
		}
	}
}

// HasCollected reports whether an effect has been collected. A tenant, or a tenant and a run, narrow
// the question unless they are empty.
func (s *State) HasCollected(tenant events.Tenant, run events.RunID) bool {
	prefix := ""
	switch {
	case tenant == "":
	case run == "":
		prefix = runKey(tenant, "")
	default:
		prefix = causalKey(tenant, run, "")
	}
	for key, c := range scanMergedRecords(s, s.causal, KindCausal, prefix) {
		if !strings.HasPrefix(key, prefix) {
			break
		}
		if c.Collected {
			return true
		}
	}
	return false
}
