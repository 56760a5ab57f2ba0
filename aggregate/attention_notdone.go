package aggregate

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file finds the steps that ended without their action although nobody decided that, and says
// when such a step counts as dropped, or is no longer wanted.

const (
	// retryGrace is how long a producer has to retry a step, after the delay that the service asked
	// for, before the step is dropped.
	retryGrace = time.Minute
	// DroppedFor is how long a step counts as dropped.
	DroppedFor = 7 * 24 * time.Hour
)

// A NotDone describes the latest attempt of a step that ended without its action, although nobody
// decided that. The step is not done (specification section 6) unless [State.IsSuperseded] or
// [State.IsCalledOff] is true.
//
// Since log format 5, the ledger stores this record when it collects the effect, so that the step
// stays listed and can still be revoked.
type NotDone struct {
	EffectID       events.EffectID       `json:"effect_id"`
	Tenant         events.Tenant         `json:"tenant"`
	Principal      events.Principal      `json:"principal"`
	UserID         string                `json:"user_id,omitzero"`
	Operation      events.OperationName  `json:"operation"`
	Version        int64                 `json:"version"`
	TaskID         events.TaskID         `json:"task_id"`
	RunID          events.RunID          `json:"run_id"`
	CausalID       events.CausalID       `json:"causal_id"`
	Resource       string                `json:"resource,omitzero"`
	Subject        string                `json:"subject,omitzero"`
	BusinessKey    string                `json:"business_key,omitzero"`
	IdempotencyKey events.IdempotencyKey `json:"idempotency_key,omitzero"`
	// NewestKey is the business key that a new step would get, if a newer version has changed it.
	NewestKey string `json:"newest_key,omitzero"`
	// FormerKeys are the keys that the remaining versions give to the request.
	FormerKeys []string        `json:"former_keys,omitempty"`
	Requested  events.Amounts  `json:"requested,omitempty"`
	PreparedIn events.Position `json:"prepared_in,omitzero"`
	CreatedAt  events.Instant  `json:"created_at"`

	Reason events.Reason  `json:"reason"` // see [wire.NotDone]
	Since  events.Instant `json:"since"`
	// Interrupted is set if the attempt expired or ended as retryable. The request is then still valid
	// as it is, so ending its task or run is a decision against it.
	Interrupted bool `json:"interrupted,omitzero"`
	// DroppedAt is the time from which the step counts as dropped, or zero if it never does.
	DroppedAt events.Instant `json:"dropped_at,omitzero"`
	// Revoked is set if the step was revoked after the effect had been collected.
	Revoked bool `json:"revoked,omitzero"`

	// The fields in this group were added in log format 6.
	BeforeGap bool `json:"before_gap,omitzero"` // see [wire.NotDone]
	// IsFree is set if the attempt itself does not stand, so that another step can take over its action.
	IsFree bool `json:"is_free,omitzero"`
	// Duplicates lists the effects that the attempt was approved to repeat.
	Duplicates []events.EffectID `json:"duplicates,omitempty"`
	// Cause and ConcernFrom are those of the [Concern] about the effect when it was collected. Unlisted is
	// set if the record is kept only for that concern.
	Cause       wire.AttentionCause `json:"cause,omitzero"`
	ConcernFrom events.Instant      `json:"concern_from,omitzero"`
	Unlisted    bool                `json:"unlisted,omitzero"`
	Dismissed   bool                `json:"dismissed,omitzero"`

	// The fields in this group were added in log format 7.
	// Corrected is the maximum cost of the correction that has stopped the attempt, if that is known.
	Corrected  events.Amounts  `json:"corrected,omitempty"`
	ReopenedIn events.Position `json:"reopened_in,omitzero"` // see [Effect.ReopenedIn]

	otherStepKeys []string        // see [State.addStepKeys]
	doubtedBy     events.EffectID // see [State.quietDoubtConcern]
	changed       uint64          // sequence number of the last change
}

// IsDropped reports whether a step that is not done counts as dropped at the given time.
func (n *NotDone) IsDropped(at events.Instant) bool {
	return n.DroppedAt != 0 && n.DroppedAt <= at && at < n.DroppedAt.Add(DroppedFor)
}

// NotDone returns the record of a live or collected effect whose step may be not done, and nil for
// every other effect. The result does not depend on the time. Only an event about the step, the end of
// its run, a gap, an upgrade of the log, or a change to the operation's business key can change it.
func (s *State) NotDone(id events.EffectID) *NotDone {
	e := s.Effect(id)
	if e == nil {
		return s.collectedNotDone(id)
	}
	if !e.State.Terminal() {
		return nil
	}
	return s.notDoneOf(e, e.UpdatedAt)
}

// EachUnfinishedStep calls f for at least every effect that has a [State.NotDone] record or a [State.EndedConcern].
// It reads all live effects.
func (s *State) EachUnfinishedStep(f func(events.EffectID)) {
	s.EachEffect(func(e *Effect) bool {
		if !e.State.Terminal() {
			return true
		}
		if s.notDoneOf(e, e.UpdatedAt) != nil || s.concernOf(e, Wait{}, e.UpdatedAt, Never) != nil {
			f(e.ID)
		}
		return true
	})
	for id := range scanMergedRecords(s, s.notDone, KindNotDone, "") {
		f(events.EffectID(id))
	}
}

// NotDoneAt returns the record of an effect whose step is not done at the given time, and nil for
// every other effect.
func (s *State) NotDoneAt(id events.EffectID, at events.Instant) *NotDone {
	if e := s.Effect(id); e != nil {
		return s.ifStillWanted(s.notDoneOf(e, at))
	}
	return s.ifStillWanted(s.collectedNotDone(id))
}

func (s *State) ifStillWanted(n *NotDone) *NotDone {
	if n == nil || s.IsSuperseded(n) || s.IsCalledOff(n) {
		return nil
	}
	return n
}

// IsSuperseded reports whether another effect is responsible for the action: a later one that has
// taken the business key, one that n duplicates, or one that the owner has recorded as already sent.
// Only a change to [NotDone.Records] can change the result.
func (s *State) IsSuperseded(n *NotDone) bool { return s.hasRivalOfStep(n, forList) }

// hasRivalOfStep is like [State.hasRival], without the records of the effects.
func (s *State) hasRivalOfStep(n *NotDone, q question) bool {
	if s.hasSentKeys(n.Operation) && s.isAnySent(n.sentKeyIDs(), n.CreatedAt) {
		return true
	}
	return s.hasLoggedRival(n, q)
}

// hasLoggedRival is the part of [State.hasRivalOfStep] that ignores the keys that were already sent.
func (s *State) hasLoggedRival(n *NotDone, q question) bool {
	e := n.identity()
	for _, key := range append(n.keys(), n.FormerKeys...) {
		for _, r := range s.rivalsUnder(key, e, q, n.Since) {
			if q == forAttention && (slices.Contains(n.Duplicates, r.EffectID) || s.isReturnedAttempt(n, r.EffectID)) {
				continue
			}
			// Without the payloads, a former key counts only if it has been taken since the request.
			isRetaken := s.Format() >= formatWithRivalsOfAllVersions && r.hasRetakenKey()
			if !slices.Contains(n.FormerKeys, key) || r.record.hasLaterTaker(e) || isRetaken {
				return true
			}
		}
	}
	return false
}

// isReturnedAttempt reports whether id is an attempt of n's own step whose whole cost was taken back.
func (s *State) isReturnedAttempt(n *NotDone, id events.EffectID) bool {
	own := s.Causal(n.Tenant, n.RunID, n.CausalID)
	return own != nil && own.Retry != nil && slices.ContainsFunc(s.step(own), func(c *Causal) bool {
		return c.EffectID == id && (c.Cleared || s.Effect(id).isCleared())
	})
}

func (n *NotDone) keys() []string {
	return slices.DeleteFunc([]string{n.BusinessKey, n.NewestKey}, func(key string) bool { return key == "" })
}

// IsCalledOff reports whether somebody has closed the task of an interrupted step, or taken it from
// the step's producer. A task that merely expires is nobody's decision.
func (s *State) IsCalledOff(n *NotDone) bool {
	return n.Interrupted && s.TaskEndedFor(n.Tenant, n.TaskID, n.Principal).Covers(n)
}

// A TaskEnd is the position before which a producer's requests in a task have lost their authority
// by somebody's decision. The zero value covers no request.
type TaskEnd struct{ before events.Position }

// Covers reports whether the decision calls off the step.
func (t TaskEnd) Covers(n *NotDone) bool { return n.Interrupted && n.PreparedIn.Less(t.before) }

// TaskEndedFor returns the part of [State.IsCalledOff] that all of a producer's steps in a task share.
func (s *State) TaskEndedFor(tenant events.Tenant, id events.TaskID, p events.Principal) (end TaskEnd) {
	for _, t := range s.taskWithAncestors(tenant, id) {
		if t.Closed != nil {
			return TaskEnd{s.head.Last}
		}
		if t.Amended == nil {
			continue
		}
		if removed := t.Amended.Removed[events.ActorOf(tenant, p)]; end.before.Less(removed) {
			end.before = removed
		}
	}
	return end
}

// Records returns the keys of the records of the step's effects, run and business keys.
func (n *NotDone) Records() []Key {
	all := []Key{{KindEffect, string(n.EffectID)}, {KindRun, runKey(n.Tenant, n.RunID)}}
	if n.doubtedBy != "" {
		all = append(all, Key{KindEffect, string(n.doubtedBy)})
	}
	for _, key := range append(n.keys(), n.FormerKeys...) {
		all = append(all, Key{KindBusinessKey, keyRecordID(n.Tenant, n.Operation, key)})
	}
	for _, id := range n.sentKeyIDs() {
		all = append(all, Key{KindBusinessKey, id})
	}
	return all
}

// HasSameKeyRules reports whether every effect of an earlier state still has the same
// [NotDone.Records], and keys still lapse by the same clock.
func (s *State) HasSameKeyRules(earlier *State) bool {
	if len(s.head.Clock) != len(earlier.head.Clock) || s.Format() != earlier.Format() || len(s.head.AlreadySent) != len(earlier.head.AlreadySent) {
		return false
	}
	if s.rules == earlier.rules {
		return true
	}
	return !slices.ContainsFunc(earlier.Operations(), func(o *Operation) bool {
		return s.keyContract(o.Contract).Digest != earlier.keyContract(o.Contract).Digest ||
			s.countKeyedVersions(o.Contract.Name) != earlier.countKeyedVersions(o.Contract.Name)
	})
}

func (s *State) countKeyedVersions(o events.OperationName) (n int) {
	for _, v := range s.rules.versions[o] {
		if v.Contract.Unique != nil {
			n++
		}
	}
	return n
}

// identity returns an effect that has only the fields which identify n's producer and operation.
func (n *NotDone) identity() *Effect {
	return &Effect{ID: n.EffectID, Tenant: n.Tenant, Principal: n.Principal, PreparedIn: n.PreparedIn, CreatedAt: n.CreatedAt, UpdatedAt: n.Since, ReopenedIn: n.ReopenedIn,
		Prepared: &events.Prepared{Context: events.Context{Auth: events.Auth{UserID: n.UserID}},
			Binding: events.Binding{Operation: n.Operation}}}
}

// notDoneOf returns the record for a live effect, or nil. The time matters only for an effect that has
// lapsed before the log has recorded that.
func (s *State) notDoneOf(e *Effect, at events.Instant) *NotDone {
	reason := s.notDoneReason(e, at)
	if reason == "" {
		return nil
	}
	attempts := s.step(e.causalRecord())
	if attempts.latest().EffectID != e.ID || s.isDoubtedBySomeAttempt(e, attempts) {
		return nil
	}
	n := summarizeStep(e)
	n.Reason, n.BeforeGap = reason, s.isSettledAcrossGap(e)
	s.addKeys(n, e, attempts)
	if e.isBeforeAdmission() {
		n.Since = min(at, e.ExpiresAt())
	}
	switch {
	case s.isGuarded(e): // the agent has been told, and only its session could continue the step
	case reason == events.ReasonExpired:
		n.Interrupted, n.DroppedAt = true, n.Since
	case e.Settled != nil && s.canHaveNextAttempt(attempts, e, at):
		n.Interrupted, n.DroppedAt = true, n.Since.Add(time.Duration(e.Settled.RetryAfterMS)*time.Millisecond+retryGrace)
	}
	if e.Dismissed != nil {
		n.DroppedAt = 0
	}
	return s.applyRunEnd(n)
}

// summarizeStep returns a record with the names and the amount of e.
func summarizeStep(e *Effect) *NotDone {
	b, c := &e.Prepared.Binding, &e.Prepared.Context
	return &NotDone{EffectID: e.ID, Tenant: e.Tenant, Principal: e.Principal, UserID: c.Auth.UserID, Operation: b.Operation, Version: b.OperationVersion,
		TaskID: b.TaskID, RunID: c.RunID, CausalID: c.CausalID, Resource: b.Resource, Subject: c.Subject, BusinessKey: b.BusinessKey,
		IdempotencyKey: b.IdempotencyKey, Requested: b.MaxCost, PreparedIn: e.PreparedIn, CreatedAt: e.CreatedAt, Since: e.UpdatedAt,
		Corrected: e.correctedCost(), ReopenedIn: e.ReopenedIn}
}

// addKeys gives n everything that is needed to find the rivals of the ended effect e.
func (s *State) addKeys(n *NotDone, e *Effect, attempts step) {
	if key := s.newestKey(e); key != n.BusinessKey {
		n.NewestKey = key
	}
	for _, key := range s.possibleKeys(e) {
		if key != n.BusinessKey && key != n.NewestKey {
			n.FormerKeys = append(n.FormerKeys, key)
		}
	}
	s.addStepKeys(n, attempts)
	if s.Format() >= formatWithRivalsOfAllVersions && !s.hasAlarm(e) {
		n.IsFree, n.Duplicates = e.provablyDidNothing() || e.isKeyReleasedByOperator(), e.liftedControls().Holders
	}
}

// isSettledAcrossGap reports whether e was open before the latest gap, and has since been shown to have
// done nothing. Since log format 6, its step is listed with a warning.
func (s *State) isSettledAcrossGap(e *Effect) bool {
	if s.Format() < formatWithAttention || e.Unknown == nil || e.Settled == nil || !s.mayBeDoneInGap(e) {
		return false
	}
	isSettledSince := e.IsFromGap() || s.head.Gap.Position.Less(e.Position)
	return isSettledSince && e.provablyDidNothing()
}

// notDoneReason returns why e did not perform its action. It returns "" if e may have performed it or
// still may, if somebody decided against it, or if it is a read.
func (s *State) notDoneReason(e *Effect, at events.Instant) events.Reason {
	isReleased := e.isKeyReleasedByOperator()
	isStopped := s.Format() >= formatWithReturns && e.isStopped() // a correction is no decision against the work
	isEnded := e.StepEnded != nil && !isStopped
	if e.holdsReservation() || isEnded {
		return ""
	}
	if e.finalOutcome() == events.OutcomeSucceeded && !isReleased {
		return ""
	}
	st := s.standingOf(e, nil, at)
	switch advice := st.advice(); {
	case !st.State.Terminal(), advice == wire.AdviceAskOperator && !s.isSettledAcrossGap(e), advice == wire.AdviceAccepted, s.isReadOnly(e):
		return ""
	case isStopped && e.provablyDidNothing():
		return events.ReasonSuperseded
	case isDecision(st.reason):
		return ""
	case st.finalOutcome() == events.OutcomeFailed:
		return wire.NotDoneFailed
	case e.Completion != nil && e.Completion.Outcome == events.OutcomeNoEffect:
		return e.Completion.Reason
	case st.State == wire.StateRefused, st.Outcome == events.OutcomeNoEffect:
		return st.reason
	case isReleased && !s.precedesGap(e) && e.OpenContradictions() == 0:
		return wire.NotDoneKeyReleased
	}
	return ""
}

// isKeyReleasedByOperator reports whether a correction has released e's business key, and nothing has
// made e hold it again.
func (e *Effect) isKeyReleasedByOperator() bool { return e.KeyState == keyReleased || e.isUndone() }

// isDoubtedBySomeAttempt reports whether the step of its latest attempt e may have been performed.
func (s *State) isDoubtedBySomeAttempt(e *Effect, attempts step) bool {
	if s.isStepUndone(e, attempts) { // the correction covers the contradictions before it
		return s.precedesGap(e) || slices.ContainsFunc(attempts, s.mayStillStand)
	}
	return s.isContradicted(attempts)
}

// isDecision reports whether a person or a rule chose to end an effect that ended for this reason.
func isDecision(r events.Reason) bool {
	switch r {
	case events.ReasonPolicyDenied, events.ReasonApprovalDenied, events.ReasonRevoked, events.ReasonWithdrawn,
		events.ReasonRunCancelled, events.ReasonTaskClosed, events.ReasonDuplicate:
		return true
	}
	return false
}

// applyRunEnd returns nil if the run of an interrupted step was cancelled. A run that finished with
// another outcome only prevents a retry, so the step stays not done, and is dropped only if it expired.
func (s *State) applyRunEnd(n *NotDone) *NotDone {
	if !n.Interrupted {
		return n
	}
	switch run := s.Run(n.Tenant, n.RunID); {
	case run == nil:
	case run.Cancelled, run.Outcome == events.RunOutcomeCancelled:
		return nil
	case run.Outcome != "" && n.Reason != events.ReasonExpired:
		n.DroppedAt = 0
	}
	return n
}

// view returns the API representation of a step that is not done.
func (n *NotDone) view(at events.Instant) *wire.NotDone {
	if n == nil {
		return nil
	}
	return &wire.NotDone{Reason: n.Reason, Since: n.Since, Dropped: n.IsDropped(at), BeforeGap: n.BeforeGap}
}

// DroppedSteps is a total of one tenant's dropped steps.
type DroppedSteps struct {
	Tenant      events.Tenant
	Count       int64
	Requested   events.Amounts // the sum of the maximum costs, which stops at [events.MaxAmount]
	ByOperation map[events.OperationName]int64
	Latest      DropMark
	// HasOthers is set if the tenant has further dropped steps, which the reader may not see or which
	// were too many to check against the policy one by one.
	HasOthers bool
}

// EachLapsedDropped calls f for every step that is dropped at the given time because its effect has
// expired before admission, although the log has not recorded that yet.
func (s *State) EachLapsedDropped(at events.Instant, f func(*NotDone)) {
	s.due.Scan(func(key string, id events.EffectID) bool { // only admitted effects can be evicted
		if dueKeyTime(key) > at {
			return false
		}
		if e := s.Effect(id); e.isBeforeAdmission() {
			if n := s.ifStillWanted(s.notDoneOf(e, at)); n != nil && n.IsDropped(at) {
				f(n)
			}
		}
		return true
	})
}

// Add adds a step to the total.
func (d *DroppedSteps) Add(n *NotDone) {
	if d.Count == 0 {
		d.Requested, d.ByOperation = events.Amounts{}, map[events.OperationName]int64{}
	}
	d.Count++
	d.ByOperation[n.Operation]++
	for u, amount := range n.Requested {
		d.Requested[u] = min(d.Requested[u]+amount, events.MaxAmount)
	}
	d.Latest = d.Latest.Max(DropMark{n.DroppedAt, n.Since})
}

// A DropMark holds the latest times among some dropped steps. A step that is dropped afterwards has
// either waited for a retry until a later time, or ended in a later entry, so it advances one of them.
type DropMark struct{ DroppedAt, Since events.Instant }

// Max returns the mark of the steps of both marks.
func (m DropMark) Max(o DropMark) DropMark {
	return DropMark{max(m.DroppedAt, o.DroppedAt), max(m.Since, o.Since)}
}

// The rest of this file finds the effects that ended as denied or as duplicates, although nobody
// has said no to their work. They need attention (invariant A29).

// foldEnding examines an effect that the event has just ended.
func (s *State) foldEnding(e *Effect, at events.Instant) {
	switch reason := s.endingReason(e, at); {
	case s.Format() < formatWithAttention:
	case reason == events.ReasonConditionUnmet:
		e.IsObsolete = s.isObsoleteNotice(e)
	case reason == events.ReasonPolicyDenied && s.isEndedByLaterPolicy(e, at):
		e.IsUndecided = true
	case reason == events.ReasonPolicyDenied && e.Permit != nil:
		// Only the permit is void if the request now needs an approval, or another approver.
		e.IsUndecided = !s.isForbidden(e.asNewRequest(), at)
	case reason == events.ReasonDuplicate && e.Duplicate != nil && e.Duplicate.Revoked:
		e.IsUndecided = true // the operator may not have meant to stop later requests
	case reason == events.ReasonDuplicate && e.Duplicate != nil:
		s.markEffect(e.Duplicate.Of, func(original *Effect) { original.LatestDuplicate = e.ID })
	}
}

// isEndedByLaterPolicy reports whether the policy has changed since e was accepted, while its producer has not.
func (s *State) isEndedByLaterPolicy(e *Effect, at events.Instant) bool {
	producer, _ := s.User(e.Actor())
	hasProducer := producer.Role == events.RoleProducer && !producer.Expired(at) && s.Owned(e)
	return s.Format() >= formatWithUndecidedDenials && hasProducer && s.acceptingRevision(e) < s.rules.revision
}

// acceptingRevision returns the revision of the policy that has accepted e's request, if any has. A retry
// without a permit repeats the request that was accepted for the previous attempt.
func (s *State) acceptingRevision(e *Effect) int64 {
	b := &e.Prepared.Binding
	if b.Retry == nil || b.Retry.Replaces || e.Permit != nil {
		return b.PolicyRevision
	}
	return cmp.Or(s.Effect(b.Retry.Previous), e).Prepared.Binding.PolicyRevision
}

// reopenDuplicates marks the duplicates of a step that the given replacement moves to another business key.
func (s *State) reopenDuplicates(replacement *Effect) {
	for _, attempt := range s.step(replacement.causalRecord()) {
		original := s.Effect(attempt.EffectID)
		if original != nil && original.LatestDuplicate != "" && original.BusinessKey() != replacement.BusinessKey() {
			s.markEffect(original.LatestDuplicate, func(duplicate *Effect) { duplicate.IsUndecided = true })
		}
	}
}

// IsUndecided reports whether a live effect ended as denied or as a duplicate without a decision about its work.
func (s *State) IsUndecided(id events.EffectID) bool {
	e := s.Effect(id)
	return e != nil && e.IsUndecided
}
