package aggregate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Pauses and holds
//
// When something goes wrong, sending must stop without losing the admitted work. A pause covers a
// tenant, or one of its operations, tasks or producers, until an operator resumes it. An operator
// begins it, or the ledger does after `pause_after_unknown` unknown outcomes in a row. A hold
// begins after `hold_after` failed sends in a row, applies to one version of an operation in all
// tenants, and can end by itself.
//
// For example, a bank goes down while 500 payouts are admitted. With `hold_after: 3`, three sends
// fail and the other payouts wait. The ledger then grants a claim, called a probe, after a growing
// delay. When a probe succeeds, the hold ends.
//
// While a pause covers an effect, the effect is not claimed or resubmitted, and new effects are
// refused, with the exceptions that A14 lists. A hold refuses only claims.
//
// This file has the pauses, and pause_hold.go the holds and their probes. pause_failures.go counts
// failed sends and measures progress, for reports. See "Holds" and "Pauses" in specification
// section 8.
//
// Replay: Apply reaches the code that folds pauses and resumes, [State.findApplicablePause], the
// count of unknown outcomes, the tracking of failures and progress, and everything that begins or
// ends a hold or sets the delay of a probe. An edit there can change how existing logs are
// replayed. [Pause], [Resume], [State.PauseOfQueue], [draft.pauseAfterUnknown] and
// [State.holdRefusal] only decide new commands. aggregate/audit rechecks those rules in its
// pause.go and hold.go, which need the same change. [State.PausesSeenBy] and [State.HoldDetail]
// only build views.

// MaxPauses is the maximum number of pauses in a tenant. The limit applies only when pausing a task
// or a principal, so an operation or the whole tenant can always be paused.
const MaxPauses = 256

// Pause is the command that blocks new requests, claims and resubmissions within a scope of the
// caller's tenant.
type Pause struct {
	Caller
	Scope  wire.PauseScope
	Reason string
}

// Resume lifts the pause that has exactly the given scope. If the scope is an operation, it also
// ends the operation's [Hold], and the delays of its retries.
type Resume struct {
	Caller
	Scope  wire.PauseScope
	Reason string
}

type pauseKey struct {
	tenant events.Tenant
	scope  wire.PauseScope
}

// decide records a pause. A scope that is already paused keeps its original reason.
func (c Pause) decide(tx *draft) *wire.Error {
	key, refusal := tx.validatePauseRequest(c.Caller, c.Scope, c.Reason)
	if refusal != nil {
		return refusal
	}
	if strings.TrimSpace(c.Reason) == "" {
		return wire.FieldError(wire.InvalidRequest, "reason", "is required")
	}
	tx.d.Repeat = tx.s.rules.pauses[key] != nil
	if tx.d.Repeat {
		return nil
	}
	if refusal := tx.s.checkScopeExists(key); refusal != nil {
		return refusal
	}
	if (key.scope.TaskID != "" || key.scope.Principal != "") && len(tx.s.Pauses(c.Tenant)) >= MaxPauses {
		return wire.NewError(wire.QuotaExceeded, fmt.Sprintf(
			"the tenant already has %d active pauses; lift some of them, or pause an operation or the whole "+
				"tenant instead",
			MaxPauses))
	}
	tx.emit(key.subject(c.Actor()), events.Paused{Principal: key.scope.Principal, Reason: c.Reason})
	return nil
}

// decide lifts a pause. It is a no-op if the scope exists but is neither paused nor held.
func (c Resume) decide(tx *draft) *wire.Error {
	key, refusal := tx.validatePauseRequest(c.Caller, c.Scope, c.Reason)
	if refusal != nil {
		return refusal
	}
	o := key.scope.Operation
	tx.d.Repeat = tx.s.rules.pauses[key] == nil && !tx.s.canResumeHold(o, tx.in.At) && !tx.s.hasDelayedAttempt(c.Tenant, o, tx.in.At)
	if tx.d.Repeat {
		return tx.s.checkScopeExists(key)
	}
	tx.emit(key.subject(c.Actor()), events.Resumed{Principal: key.scope.Principal, Reason: c.Reason})
	return nil
}

// validatePauseRequest validates a pause or resume request and returns the key of the requested
// scope.
func (tx *draft) validatePauseRequest(c Caller, scope wire.PauseScope, reason string) (pauseKey, *wire.Error) {
	if _, refusal := tx.requireUser(c, events.RoleOperator); refusal != nil {
		return pauseKey{}, refusal
	}
	scope.Principal = events.Principal(strings.TrimPrefix(string(scope.Principal), string(c.Tenant)+"/"))
	return pauseKey{c.Tenant, scope}, checkReason(reason)
}

func (k pauseKey) subject(actor events.Actor) eventEnvelope {
	return eventEnvelope{tenant: k.tenant, actor: actor, operation: k.scope.Operation, task: k.scope.TaskID}
}

// checkScopeExists refuses a scope that does not exist, because a pause with a misspelled name
// would silently have no effect.
func (s *State) checkScopeExists(k pauseKey) *wire.Error {
	switch scope := k.scope; {
	case scope.Operation != "" && len(s.rules.versions[scope.Operation]) == 0:
		return wire.FieldError(wire.UnknownOperation, "operation", "no such operation is registered")
	case scope.TaskID != "" && s.Task(k.tenant, scope.TaskID) == nil:
		return wire.NoSuchTask("task_id")
	case scope.Principal != "" && s.rules.users[events.ActorOf(k.tenant, scope.Principal)].Role != events.RoleProducer:
		return wire.FieldError(wire.InvalidRequest, "principal", "tenant "+string(k.tenant)+" has no producer with this name")
	}
	return nil
}

// findApplicablePause returns a pause that applies to the caller, the operation or the task, or nil
// if there is none.
func (s *State) findApplicablePause(c Caller, o events.OperationName, task events.TaskID) *wire.Pause {
	pauses := s.rules.pauses
	if len(pauses) == 0 {
		return nil
	}
	for _, scope := range [...]wire.PauseScope{{}, {Operation: o}, {Principal: c.Principal}} {
		if p := pauses[pauseKey{c.Tenant, scope}]; p != nil {
			return p
		}
	}
	for _, t := range s.taskWithAncestors(c.Tenant, task) {
		if p := pauses[pauseKey{c.Tenant, wire.PauseScope{TaskID: t.ID}}]; p != nil {
			return p
		}
	}
	return nil
}

// PauseOf returns a pause that applies to the effect, or nil. The caller must not modify the
// result.
func (s *State) PauseOf(e *Effect) *wire.Pause { return s.pauseOfGroup(traitsOf(e)) }

func (s *State) pauseOfGroup(t groupTraits) *wire.Pause {
	return s.findApplicablePause(Caller{t.Tenant, t.Principal}, t.Operation, t.TaskID)
}

// PauseOfQueue returns the pause that keeps a request in the queue, or nil. Version 0 is the newest. The pause
// of a task or an operation only holds the effect of a `keep_trying` version (invariant A14).
func (s *State) PauseOfQueue(c Caller, o events.OperationName, version int64, task events.TaskID) *wire.Pause {
	pause := s.findApplicablePause(c, o, task)
	if pause == nil {
		return nil
	}
	for _, wide := range [...]wire.PauseScope{{}, {Principal: c.Principal}} {
		if p := s.rules.pauses[pauseKey{c.Tenant, wide}]; p != nil {
			return p
		}
	}
	versions := s.rules.versions[o]
	if len(versions) == 0 { // the request is denied
		return nil
	}
	if op := cmp.Or(s.Operation(o, version), versions[len(versions)-1]); op.Contract.KeepTrying {
		return nil
	}
	return pause
}

// refusingPause returns the pause that keeps c from creating or admitting an effect, or nil.
func (c Prepare) refusingPause(s *State, o events.OperationName, version int64, task events.TaskID) *wire.Pause {
	if c.Queued != 0 {
		return s.PauseOfQueue(c.Caller, o, version, task)
	}
	return s.findApplicablePause(c.Caller, o, task)
}

// OutdatedConcern describes an admitted effect, or a cohort's stand-in, that a resume would send under an older
// version. It returns nil for any other. Such an effect needs no attention, but a reissue can select it.
func (s *State) OutdatedConcern(e *Effect, at events.Instant) *Concern {
	if s.PauseOf(e) == nil || s.newerVersion(e) == nil || e.IsCall() {
		return nil
	}
	return &Concern{Cause: wire.AttentionCause(wire.HeldByPause), From: at, Step: summarizeStep(e)}
}

// pausedError returns the error for a request that is blocked by p, or nil if p is nil.
func pausedError(p *wire.Pause) *wire.Error {
	if p == nil {
		return nil
	}
	return wire.NewError(wire.Paused, describePause(p))
}

func describePause(p *wire.Pause) string { return p.Describe() + " is paused: " + p.Reason }

// addPauseToView sets the pause in v if the effect is admitted but blocked by a pause.
func (s *State) addPauseToView(e *Effect, v *wire.Effect) {
	if e.State != wire.StateAdmitted {
		return
	}
	if p := s.PauseOf(e); p != nil {
		v.HeldBy, v.HeldDetail = wire.HeldByPause, describePause(p)
	}
}

// AllPauses returns the pauses of every tenant, oldest first.
func (s *State) AllPauses() (all []wire.Pause) {
	for _, p := range s.rules.pauses {
		all = append(all, *p)
	}
	slices.SortFunc(all, func(a, b wire.Pause) int {
		return cmp.Or(cmp.Compare(a.Since, b.Since), cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Operation, b.Operation),
			cmp.Compare(a.TaskID, b.TaskID), cmp.Compare(a.Principal, b.Principal))
	})
	return all
}

// Pauses returns the pauses of a tenant, oldest first.
func (s *State) Pauses(tenant events.Tenant) []wire.Pause {
	return slices.DeleteFunc(s.AllPauses(), func(p wire.Pause) bool { return p.Tenant != tenant })
}

// PausesSeenBy returns the pauses of the caller's tenant, oldest first. For a producer or an
// executor, it omits the pauses of other principals and of tasks that the caller may not read.
func (s *State) PausesSeenBy(c Caller) []wire.Pause {
	all := s.Pauses(c.Tenant)
	if role := s.rules.users[c.Actor()].Role; role != events.RoleProducer && role != events.RoleExecutor {
		return all
	}
	return slices.DeleteFunc(all, func(p wire.Pause) bool {
		return p.Principal != "" && p.Principal != c.Principal || p.TaskID != "" && !s.MaySeeTask(c, s.Task(c.Tenant, p.TaskID))
	})
}

// PausedBacklog returns, for each operation, the number of a tenant's admitted effects that are
// blocked by a pause.
func (s *State) PausedBacklog(tenant events.Tenant) (all []wire.Held) {
	if len(s.rules.pauses) == 0 {
		return nil
	}
	counts := map[events.OperationName]int64{}
	s.eachCohort(func(c cohort) bool {
		if t := c.traits(); t.Tenant == tenant && s.pauseOfGroup(t) != nil {
			counts[t.Operation] += c.count()
		}
		return true
	})
	for _, o := range slices.Sorted(maps.Keys(counts)) {
		all = append(all, wire.Held{Operation: o, HeldBy: wire.HeldByPause, Effects: counts[o]})
	}
	return all
}

// applyPaused applies a Paused event to the state.
func (s *State) applyPaused(ev *events.Event, d events.Paused) {
	scope := wire.PauseScope{Operation: ev.Operation, TaskID: ev.TaskID, Principal: d.Principal}
	s.setRules(s.rules.withPauses(wire.Pause{Tenant: ev.Tenant, PauseScope: scope, Reason: d.Reason, By: ev.Actor, Since: ev.Time,
		AfterUnknown: d.AfterUnknown}))
}

// applyResumed applies a Resumed event to the state. Resuming an operation also resets its count of
// unknown outcomes, and ends its holds; see [State.resumeHolds].
func (s *State) applyResumed(ev *events.Event, d events.Resumed) {
	key := pauseKey{ev.Tenant, wire.PauseScope{Operation: ev.Operation, TaskID: ev.TaskID, Principal: d.Principal}}
	s.trackUnpaused(s.rules.pauses[key], ev.Time)
	n := s.rules.withPauses()
	delete(n.pauses, key)
	s.setRules(n)
	s.head.resetUnknownCount(ev.Tenant, ev.Operation)
	s.resumeHolds(ev.Operation, ev.Time)
	if s.Format() >= formatWithProgress && ev.Operation != "" {
		s.head.Resumed = withEntry(s.head.Resumed, tenantOperationKey(ev.Tenant, ev.Operation), s.head.Last)
	}
}

// withPauses returns a copy of the rules with the given pauses added. The copy does not share the
// pause map with the original.
func (r *rules) withPauses(added ...wire.Pause) *rules {
	n := *r
	n.pauses = make(map[pauseKey]*wire.Pause, len(r.pauses)+len(added))
	maps.Copy(n.pauses, r.pauses)
	for _, p := range added {
		n.pauses[pauseKey{p.Tenant, p.PauseScope}] = &p
	}
	return &n
}

// tenantOperationKey returns the key under which [Head.Unknowns] counts the consecutive unknown
// outcomes of a tenant's operation. The ledger pauses the operation when this count reaches the
// contract's `pause_after_unknown` setting.
//
// Only the first result of each send is counted. A later reconciliation does not reset the count,
// because reconciling an old send does not show that new sends would work.
func tenantOperationKey(t events.Tenant, o events.OperationName) string {
	return string(t) + "/" + string(o)
}

// pauseThreshold returns the pause_after_unknown setting of the effect's contract, or 0 if unset.
func (s *State) pauseThreshold(e *Effect) int64 {
	if op := s.contract(&e.Prepared.Binding); op != nil {
		return op.Contract.PauseAfterUnknown
	}
	return 0
}

// isPausedAutomatically reports whether `pause_after_unknown` holds the effect.
func (s *State) isPausedAutomatically(e *Effect) bool {
	p := s.PauseOf(e)
	return p != nil && p.AfterUnknown > 0
}

// countUnknown updates [Head.Unknowns] when an effect's outcome becomes unknown. `was` is the
// effect's record before the event.
func (s *State) countUnknown(was *Effect, reason events.Reason) {
	if was.State != wire.StateDispatched || reason == events.ReasonHistoryMissing || s.pauseThreshold(was) == 0 {
		return
	}
	// copy the map, because other branches of the state share it
	counts := make(map[string]int64, len(s.head.Unknowns)+1)
	maps.Copy(counts, s.head.Unknowns)
	counts[tenantOperationKey(was.Tenant, was.Operation())]++
	s.head.Unknowns = counts
}

// countSettled updates [Head.Unknowns] when an effect is settled. `was` is the effect's record
// before the event.
func (h *Head) countSettled(was *Effect) {
	if len(h.Unknowns) > 0 && was.State == wire.StateDispatched {
		h.resetUnknownCount(was.Tenant, was.Operation())
	}
}

func (h *Head) resetUnknownCount(t events.Tenant, o events.OperationName) {
	if key := tenantOperationKey(t, o); h.Unknowns[key] > 0 {
		h.Unknowns = maps.Clone(h.Unknowns)
		delete(h.Unknowns, key)
	}
}

// pauseAfterUnknown pauses the operation of an effect that has just become unknown, if the number of
// consecutive unknown outcomes has reached the contract's threshold.
func (tx *draft) pauseAfterUnknown(e *Effect) {
	threshold, count := tx.s.pauseThreshold(e), tx.s.head.Unknowns[tenantOperationKey(e.Tenant, e.Operation())]
	key := pauseKey{e.Tenant, wire.PauseScope{Operation: e.Operation()}}
	if threshold == 0 || count < threshold || tx.s.rules.pauses[key] != nil {
		return
	}
	reason := fmt.Sprintf("%d consecutive sends had an unknown outcome (pause_after_unknown)", count)
	if count == 1 {
		reason = "a send had an unknown outcome (pause_after_unknown)"
	}
	tx.emit(key.subject(events.SystemActor), events.Paused{AfterUnknown: count, Reason: reason})
}
