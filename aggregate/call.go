package aggregate

import (
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Calls
//
// A call is an effect of the kind "caller", which its producer performs in its own code. The ledger
// sees neither the send nor the response, but must still keep the action from happening twice.
//
// For example, a program wraps a charge in `once` with the key "order-1042". effect.begin prepares,
// admits and claims the effect, the program charges the card, and effect.finish reports the result.
// If the program crashes in between, the call becomes unknown at its deadline, and a repeat is not
// allowed to charge again.
//
// The key is the call's step, in a run that all of a tenant's producers share for the operation.
// The request is a [Prepare] with a NonceSHA256, the digest of a secret that identifies the holder
// of the claim.
//
// Only effect.begin requests a call, and a secret claims at most one attempt of a step (A30). A
// claimed call frees its key only by the holder's report, an operator's settlement, or certain
// evidence after the holder has reported its end (A31).
//
// This file has the rules in which the start of a call differs from that of other effects, and what
// remains after its collection. call_finish.go records the result. See "Calls" in specification
// section 5.
//
// Replay: Apply reaches [Effect.IsCall], [State.callObstacle], [Effect.foldCallEnded],
// [Effect.isDeclinedCall] and the code for collected calls, including callRetention and
// [State.replaceableCall]. An edit there can change how existing logs are replayed.
// [Prepare.continueCall], [callDelay] and [FinishCall] only decide new commands. aggregate/audit
// rechecks calls in its call.go and callresult.go, which need the same change. [State.SharedView]
// only builds a view.

// IsCall reports whether e is performed by its producer.
func (e *Effect) IsCall() bool { return e.Prepared.Binding.Adapter.Kind == operation.KindCaller }

func (c Prepare) isBegin() bool { return c.NonceSHA256 != "" }

// checkRunKind keeps calls and other effects in separate runs, so that neither repeats the other's steps.
func (c Prepare) checkRunKind(tx *draft) *wire.Error {
	id := *c.Request.RunID
	name, isCallerName := strings.CutPrefix(string(id), string(wire.CallerRun("")))
	if !isCallerName {
		return nil
	}
	run := tx.s.Run(c.Tenant, id)
	switch isOrdinary := run != nil && !run.IsShared; {
	case c.isBegin() && isOrdinary:
		return wire.FieldError(wire.Unsupported, "operation", `the run "`+string(id)+`" already has submitted effects, so it cannot hold the `+
			"operation's keys; give the operation another name")
	case c.isBegin():
		return nil
	case !isOrdinary && slices.ContainsFunc(tx.s.rules.versions[events.OperationName(name)], (*Operation).isByCaller):
		return wire.FieldError(wire.Unsupported, "run_id", "this run holds the keys of an operation that its producers perform, and only "+
			"effect.begin can use it")
	}
	return nil
}

func (o *Operation) isByCaller() bool { return o.Contract.Kind == operation.KindCaller }

// checkPerformer refuses a request that expects the wrong party to perform the action.
func (c Prepare) checkPerformer(o *Operation) *wire.Error {
	switch {
	case o.isByCaller() && !c.isBegin():
		return wire.FieldError(wire.Unsupported, "operation", `the node cannot send this operation, because it has "kind: caller"; its producer `+
			"performs it with once, or with effect.begin and effect.finish")
	case !o.isByCaller() && c.isBegin():
		return wire.FieldError(wire.Unsupported, "operation", `the node sends this operation itself, because it does not have "kind: caller"; `+
			"use effect.submit")
	}
	return nil
}

// continueCall decides a request for a key that has an attempt.
func (c Prepare) continueCall(tx *draft, user events.User, attempts step) *wire.Error {
	latest := tx.s.Effect(attempts.latest().EffectID)
	isOwn := tx.s.MaySee(c.Caller, latest)
	if !isOwn && !tx.s.isProducerOf(user, c.Request.Operation) {
		return wire.FieldError(wire.PolicyDenied, "operation", "the owner's policy does not allow this user to request the operation")
	}
	isOpen := latest.isBeforeClaim() && !tx.s.HasLapsed(latest, tx.in.At)
	c.NoRevert = isOpen // a delayed call must not withdraw its own correction
	c.Decided = tx.s.hasWon(c.NonceSHA256, attempts)
	if !isOwn { // only its producer can admit or withdraw an open attempt
		c.Decided = c.Decided || isOpen
	}
	return c.continueStep(tx, user, attempts)
}

// isProducerOf reports whether the policy can allow some request of a user for an operation.
func (s *State) isProducerOf(user events.User, name events.OperationName) bool {
	return slices.ContainsFunc(s.rules.versions[name], func(o *Operation) bool {
		return s.isPossible(user, policy.ActionCommit, o.Contract) || s.isPossible(user, policy.ActionRequestApproval, o.Contract)
	})
}

// hasWon reports whether a secret has claimed an attempt of a step.
func (s *State) hasWon(nonce events.Digest, attempts step) bool {
	return slices.ContainsFunc(attempts, func(c *Causal) bool {
		if c.Call != nil {
			return c.Call.NonceSHA256 == nonce
		}
		e := s.Effect(c.EffectID)
		return e != nil && e.Claim != nil && e.Claim.NonceSHA256 == nonce
	})
}

// callDifferences returns the members in which c differs from the latest attempt of its key. The task
// matters only while c could still have that attempt charged to it.
func (c Prepare) callDifferences(s *State, latest *Causal) (members []string) {
	var payload events.Digest
	e := s.Effect(latest.EffectID)
	if e != nil {
		payload = e.Prepared.Binding.PayloadSHA256
	} else if latest.Call != nil {
		payload = latest.Call.PayloadSHA256
	}
	if payload == "" || !slices.Contains(c.payloadDigests(), payload) {
		members = append(members, "payload")
	}
	if e.isBeforeClaim() && s.MaySee(c.Caller, e) && e.TaskID() != c.Request.TaskID {
		members = append(members, "task_id")
	}
	return members
}

// callMismatchError is [Prepare.mismatchError] for a call.
func (c Prepare) callMismatchError(s *State, attempts step, at events.Instant) *wire.Error {
	latest := attempts.latest()
	m := &wire.Mismatch{Members: c.callDifferences(s, latest), LatestAttempt: latest.EffectID, Advice: s.stepAdvice(attempts, at),
		Superseded: c.hasSupersededPayload(s, attempts)}
	message := "the key has already been used with another task"
	if slices.Contains(m.Members, "payload") {
		message = "the key has already been used with another payload"
	}
	e := s.Effect(latest.EffectID)
	if s.MaySee(c.Caller, e) {
		message += c.describeChangedFields(s, e)
	}
	message += "; effect " + string(latest.EffectID)
	switch obstacle := s.latestReplaceObstacle(attempts, at); {
	case obstacle != "":
		m.KeysUsedUp = obstacle == callKeysUsedUp
		message += " cannot be replaced, because " + s.withGapRemedy(obstacle, e, at)
	case c.NoRevert && !s.MaySee(c.Caller, e):
		message += " is still open, and only its own producer can replace it"
	case c.NoRevert && m.Superseded:
		message += " has replaced this payload, and is still open"
	default:
		m.Replaceable = true
		message += ` is unchanged, and a correction of it must name it in "replaces" and have a fresh "claim"`
	}
	refusal := wire.FieldError(wire.BindingMismatch, "key", message)
	refusal.Mismatch = m
	return refusal
}

// callDelay returns how long the attempt with the given number still has to wait. From the third attempt
// on, the delay doubles. It counts from the last event of the attempt before.
func callDelay(number int, previous *Effect, at events.Instant) time.Duration {
	if number < 3 {
		return 0
	}
	return max(0, previous.UpdatedAt.Add(doubledDelay(number-3, maxRetryDelay)).Sub(at))
}

// IsGranted reports whether the holder of a secret may perform the call e now. The claim must also be in
// the anchor before the holder is told so.
func (s *State) IsGranted(e *Effect, secret string, at events.Instant) bool {
	if e == nil || !e.IsCall() || e.State != wire.StateDispatched {
		return false
	}
	return e.Claim.NonceSHA256 == DigestNonce(secret) && at < e.Claim.deadline() && !s.precedesGap(e)
}

// SharedView returns what a producer may know of a call: all of its own, and of another producer's only
// what it needs to leave the work alone or to continue it. v may be nil.
func (s *State) SharedView(c Caller, v *wire.Effect) *wire.Effect {
	if v == nil || s.MaySee(c, s.Effect(v.EffectID)) {
		return v
	}
	shared := &wire.Effect{EffectID: v.EffectID, State: v.State, Advice: v.Advice, Fate: v.Fate, Operation: v.Operation, Tenant: v.Tenant, RunID: v.RunID,
		CausalID: v.CausalID, Step: v.Step, ByCaller: true, Outcome: v.Outcome, Means: v.Means, Reason: v.Reason, StepInDoubt: v.StepInDoubt, Undone: v.Undone,
		Replaceable: v.Replaceable && v.State.Terminal(), NotReplaceable: v.NotReplaceable, RetryNumber: v.RetryNumber, LatestAttempt: v.LatestAttempt,
		SentAt: v.SentAt, Deadline: v.Deadline, MayBeRunning: v.MayBeRunning, AlreadySent: v.AlreadySent, KeyReserved: v.KeyReserved, Position: v.Position, Repeat: v.Repeat}
	if v.State == wire.StateUnknown { // with which the action can be looked up
		shared.IdempotencyKey = v.IdempotencyKey
	}
	if v.Advice == wire.AdviceRepeat {
		shared.Advice = wire.AdviceWait
	}
	return shared
}

// KeyOfCall returns the first idempotency key that a call with the given key has.
func (s *State) KeyOfCall(tenant events.Tenant, o events.OperationName, key string) events.IdempotencyKey {
	return s.stepKey(tenant, wire.CallerRun(o), wire.StepOfKey(key), 0)
}

// callObstacle explains why the key of an ended call that did nothing gets no next attempt. It returns "" if
// the reason is not one that the advice hides.
func (s *State) callObstacle(e *Effect, st *standing) string {
	switch {
	case !e.IsCall(), !e.State.Terminal(), !e.provablyDidNothing():
		return ""
	case st.reason == events.ReasonRevoked:
		return "an operator has revoked it"
	case st.reason == events.ReasonApprovalDenied:
		return "an approver has denied it"
	case s.isAlreadySent(e):
		return "the ledger's owner has recorded its key as already sent"
	case s.mayBeDoneInGap(e):
		return olderThanGap
	case st.reason == events.ReasonDuplicate && e.Duplicate != nil && e.Duplicate.Revoked:
		return "a revoked step held its business key, which another key can use only after effectd revoke --release-key"
	case st.reason == events.ReasonDuplicate, st.overtaken:
		return "another effect has requested the same business key"
	}
	return ""
}

// The next declarations let the key of a collected call be repeated and replaced.

// callRetention is how long a call is kept after it has ended. Its task may be open for years.
const callRetention = 30 * 24 * time.Hour

// A collectedCall is the part of a call that its [Causal] record keeps.
type collectedCall struct {
	PayloadSHA256 events.Digest  `json:"payload_sha256"`
	NonceSHA256   events.Digest  `json:"nonce_sha256,omitzero"`
	ClaimedAt     events.Instant `json:"claimed_at,omitzero"`
	// IsFree is set if it left its key to a next attempt. It then has a [NotDone] record.
	IsFree bool `json:"is_free,omitzero"`
}

// keepCall returns what remains of an effect that is about to be collected, or nil if it is not a call.
func (s *State) keepCall(e *Effect) *collectedCall {
	if !e.IsCall() {
		return nil
	}
	kept := &collectedCall{PayloadSHA256: e.Prepared.Binding.PayloadSHA256, IsFree: s.leavesKeyFree(e)}
	if e.Claim != nil {
		kept.NonceSHA256, kept.ClaimedAt = e.Claim.NonceSHA256, e.Claim.At
	}
	if _, hasRecord := s.notDone.Get(string(e.ID)); kept.IsFree && !hasRecord {
		n := summarizeStep(e)
		s.addKeys(n, e, s.step(e.causalRecord()))
		n.Unlisted = true
		s.setNotDone(n)
	}
	return kept
}

// leavesKeyFree reports whether the ended call e did nothing, and no person has said no to its work.
func (s *State) leavesKeyFree(e *Effect) bool {
	reason := s.endingReason(e, e.UpdatedAt)
	if e.StepEnded != nil {
		reason = e.StepEnded.Reason
	}
	switch reason {
	case events.ReasonApprovalDenied, events.ReasonRevoked, events.ReasonDuplicate, events.ReasonContradicted:
		return false
	}
	return e.provablyDidNothing() && e.ReplacedBy == "" && !e.ReliedOn && !e.AwaitsKeyRelease()
}

// replaceableCall returns the latest attempt of a step if it is a collected call that can be replaced, and
// nil otherwise. The result has only the fields from which the next attempt is derived.
func (s *State) replaceableCall(attempts step) *Effect {
	c := attempts.latest()
	if c.Call == nil || !c.Call.IsFree || s.hasUnapplied(c.EffectID) || s.isContradicted(attempts) {
		return nil
	}
	kept := findRecord(s, s.notDone, KindNotDone, string(c.EffectID))
	if kept == nil || kept.Revoked {
		return nil
	}
	n := *kept
	s.addStepKeys(&n, attempts)
	e := n.identity()
	e.State, e.Prepared.Context.RunID, e.Prepared.Context.CausalID = c.State, c.RunID, c.CausalID
	e.Prepared.Binding.Retry, e.Prepared.Binding.IdempotencyKey = c.Retry, n.IdempotencyKey
	if c.Claimed {
		e.Claim, e.Settled = &Claim{At: c.Call.ClaimedAt}, &events.Settled{Outcome: c.Outcome}
	}
	if s.mayCollectedBeDoneInGap(&n, c) || s.hasRivalOfStep(&n, forAttention) || s.numberingObstacle(e, attempts) != "" {
		return nil
	}
	return e
}

// markCallReplaced records that a collected call has a next attempt. It ignores every other effect.
func (s *State) markCallReplaced(id events.EffectID) {
	old := findRecord(s, s.notDone, KindNotDone, string(id))
	if old == nil {
		return
	}
	n := *old
	n.Unlisted, n.Cause = true, ""
	s.setNotDone(&n)
	if known := s.Causal(n.Tenant, n.RunID, n.CausalID); known != nil && known.Call != nil {
		c, key := *known, causalKey(n.Tenant, n.RunID, n.CausalID)
		c.Revised, c.SupersededPayload, c.changed = true, c.Call.PayloadSHA256, s.head.Last.Seq
		s.causal.Set(key, &c)
		s.touch(KindCausal, key)
	}
}

// The rest of this file has what a view or an error adds about a call after a restore. No decision
// depends on it.

// isListedCall reports whether the owner has listed the key of a call that the log does not show as done or
// underway. Its next attempt would be refused as already sent.
func (s *State) isListedCall(e *Effect, v *wire.Effect) bool {
	if !e.IsCall() || v.LatestAttempt != "" {
		return false
	}
	switch v.Advice {
	case wire.AdviceDone, wire.AdviceAccepted, wire.AdviceWait, wire.AdviceRepeat:
		return false
	}
	return s.isAlreadySent(e)
}

// withGapRemedy adds the remedy to the obstacle of a call that only a gap stops. A program sees no verdict,
// and has only this text for its error. e may be nil.
func (s *State) withGapRemedy(obstacle string, e *Effect, at events.Instant) string {
	if obstacle != olderThanGap || e == nil || !e.IsCall() || s.reissueObstacle(e, at) != "" {
		return obstacle
	}
	condition := "if it was not"
	if s.awaitsAllow(e, at) {
		condition += ", and once the owner has allowed the operation"
	}
	return obstacle + "; " + condition + ", an operator can free the key (effectd retry " + string(e.ID) + " --replace)"
}
