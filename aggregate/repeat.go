package aggregate

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Repeated requests
//
// A producer that gets no reply sends its request again, and that must not create a second effect:
// a run ID and a causal ID identify at most one in a tenant (A4). This chapter compares a request
// with the attempts of its step, and explains a difference.
//
// For example, a producer requests a refund of USD 50, crashes, and sends the same request after
// its restart. It gets the existing effect, in whatever state that is. If it sends USD 60 under the
// same step, it gets `binding_mismatch`, which names the members that differ. A correction has to
// name the attempt in `replaces`; see replacement.go.
//
// A request matches if it has the digest of the step's current request. A retry only has to
// describe the same action: the operation, version, payload and precondition. A payload is
// superseded once a correction has replaced it, and a late copy of it must not undo that
// correction. A repeat is frozen if it comes from another context, or from a later user of the same
// name. It then returns the effect, but does not admit it.
//
// The chapter has no other file. [Prepare.continueStep] and [Prepare.replyToRepeat] in request.go
// act on the comparison. See "Repeated requests" in specification section 6.
//
// Replay: Apply reaches none of this file, which only decides new commands. aggregate/audit does
// not recheck the comparison, because a repeated request is not in the log. It does check any event
// that results, such as an admission or a new attempt.

// matches reports whether the command repeats the current request of the given step. A retry only has
// to describe the same action, and may specify a different task and expiry than the earlier attempts.
func (c Prepare) matches(s *State, p step) bool {
	if c.isBegin() {
		return len(c.callDifferences(s, p.latest())) == 0
	}
	if slices.ContainsFunc(p.currentRequest(), c.matchesRequestDigest) {
		return true
	}
	if !c.asksForRetry(p) && !slices.ContainsFunc(p, c.matchesRequestDigest) {
		return false
	}
	e := s.Effect(p.latest().EffectID)
	return e != nil && len(c.actionDifferences(e)) == 0
}

func (c Prepare) matchesRequestDigest(known *Causal) bool {
	d := known.RequestSHA256
	return d == c.RequestSHA256 || d == c.Sealing.RequestSHA256 || slices.Contains(c.Sealing.Former, d)
}

// payloadDigests returns the plain digest of the payload, and those under the payload keys.
func (c Prepare) payloadDigests() []events.Digest {
	return append([]events.Digest{events.DigestBytes(c.Request.Payload), c.Sealing.PayloadSHA256}, c.Sealing.FormerPayloads...)
}

// actionDifferences returns the members in which c requests another action than e.
func (c Prepare) actionDifferences(e *Effect) (members []string) {
	r, b := &c.Request, &e.Prepared.Binding
	if r.Operation != b.Operation {
		return []string{"operation"} // its payloads may have another kind of digest
	}
	if r.Version != 0 && r.Version != b.OperationVersion {
		members = append(members, "version")
	}
	if !slices.Contains(c.payloadDigests(), b.PayloadSHA256) {
		members = append(members, "payload")
	}
	if !bytes.Equal(r.Precondition, b.Precondition) {
		members = append(members, "precondition")
	}
	return members
}

// hasSupersededPayload reports whether a replaced attempt or its withdrawn correction had c's payload, and the
// latest has another.
func (c Prepare) hasSupersededPayload(s *State, p step) bool {
	hasPayload := func(attempt *Causal) bool { return c.hasPayloadOf(s, attempt) }
	if p.latest().Collected || hasPayload(p.latest()) {
		return false
	}
	return slices.ContainsFunc(p.superseded(), hasPayload) || c.wasTakenBack(s, p)
}

// wasTakenBack reports whether a correction with c's payload has stopped an attempt, to whose payload the
// producer has then returned.
func (c Prepare) wasTakenBack(s *State, p step) bool {
	return slices.ContainsFunc(p.superseded(), func(attempt *Causal) bool {
		e := s.Effect(attempt.EffectID)
		if e == nil || e.Stop == nil {
			return false
		}
		next := s.Effect(e.ReplacedBy)
		isReturn := next != nil && next.Prepared.Binding.PayloadSHA256 == e.Prepared.Binding.PayloadSHA256
		return isReturn && slices.Contains(c.payloadDigests(), cmp.Or(e.Stop.TakenBack, e.Stop.PayloadSHA256))
	})
}

// mayRevert reports whether c is a correction even if it has a superseded payload.
func (c Prepare) mayRevert(s *State, p step) bool {
	return !c.NoRevert && c.asksToRevert(s, p)
}

// asksToRevert reports whether c, which has a superseded payload, cannot be a copy of a request that was applied.
func (c Prepare) asksToRevert(s *State, p step) bool {
	return p.has(c.Replaces) && !c.wasApplied(s, p)
}

// wasApplied reports whether the request that c names was replaced by one with c's payload.
func (c Prepare) wasApplied(s *State, p step) bool {
	var replacement step
	for ; p.superseded().has(c.Replaces); p = p.superseded() {
		replacement = p.currentRequest()
	}
	return slices.ContainsFunc(replacement, func(attempt *Causal) bool { return c.hasPayloadOf(s, attempt) })
}

// hasPayloadOf reports whether c has the payload of an attempt that is live, or was replaced.
func (c Prepare) hasPayloadOf(s *State, attempt *Causal) bool {
	digest := attempt.SupersededPayload
	if e := s.Effect(attempt.EffectID); e != nil {
		digest = e.Prepared.Binding.PayloadSHA256
	}
	return digest != "" && slices.Contains(c.payloadDigests(), digest)
}

// optionDifferences returns the optional members in which c differs from the request of e. The log has
// only a digest of them, so the function tries the values that the binding suggests, and reports whether
// some of them fit.
func (c Prepare) optionDifferences(e *Effect) (members []string, isKnown bool) {
	type guess struct {
		request wire.PrepareRequest
		members []string
	}
	b, base := &e.Prepared.Binding, c.Request
	base.Operation, base.TaskID, base.Precondition = b.Operation, b.TaskID, b.Precondition
	guesses := []guess{{request: base}}
	vary := func(member string, set func(r, from *wire.PrepareRequest)) {
		bound := wire.PrepareRequest{Version: b.OperationVersion, MaxCost: b.MaxCost, Require: e.Prepared.Require,
			ExpiresAt: b.ExpiresAt.Time().UTC().Format(time.RFC3339Nano), ExpiresInMS: b.ExpiresAt.Sub(e.CreatedAt).Milliseconds()}
		for _, g := range guesses {
			for _, from := range []*wire.PrepareRequest{{}, &bound} {
				set(&g.request, from)
				guesses = append(guesses, guess{g.request, append(slices.Clip(g.members), member)})
			}
		}
	}
	vary("version", func(r, from *wire.PrepareRequest) { r.Version = from.Version })
	vary("max_cost", func(r, from *wire.PrepareRequest) { r.MaxCost = from.MaxCost })
	vary("require", func(r, from *wire.PrepareRequest) { r.Require = from.Require })
	vary("expires_at", func(r, from *wire.PrepareRequest) { r.ExpiresAt = from.ExpiresAt })
	vary("expires_in_ms", func(r, from *wire.PrepareRequest) { r.ExpiresInMS = from.ExpiresInMS })
	if len(b.Precondition) > maxGuessedPrecondition {
		guesses = guesses[:1]
	}
	for _, g := range guesses { // a guess comes before those that add members to it
		if g.request.DigestWith(b.PayloadSHA256) == e.Prepared.RequestSHA256 {
			return g.members, true
		}
	}
	return nil, false
}

// maxGuessedPrecondition bounds the bytes that the writer hashes to explain a mismatch.
const maxGuessedPrecondition = 1 << 10

// describeDifferences returns the members in which c differs from the request of e, and a phrase for them.
func (c Prepare) describeDifferences(s *State, e *Effect) (members []string, phrase string) {
	members = c.actionDifferences(e)
	if c.Request.TaskID != e.TaskID() {
		members = append(members, "task_id")
	}
	options, isKnown := c.optionDifferences(e)
	members = append(members, options...)
	slices.Sort(members)
	members = slices.Compact(members)
	var names []string
	for _, member := range members {
		name := strconv.Quote(member)
		if member == "payload" {
			name += c.describeChangedFields(s, e)
		}
		names = append(names, name)
	}
	if !isKnown {
		names = append(names, `at least one of "expires_at", "expires_in_ms", "max_cost", "require" and "version"`)
	}
	return members, strings.Join(names, " and ")
}

// describeChangedFields names the exposed fields that differ. The names of other fields may be data.
func (c Prepare) describeChangedFields(s *State, e *Effect) string {
	contract := s.contract(&e.Prepared.Binding).Contract
	changes := compareFields(contract.Exposed(c.Payload), contract.ExposedOf(e.Prepared))
	if len(changes) == 0 {
		return ""
	}
	return " (" + listChangedFields(changes) + ")"
}

// mismatchError returns the refusal of a request that neither repeats nor replaces its step's request.
func (c Prepare) mismatchError(s *State, attempts step, at events.Instant) *wire.Error {
	if c.isBegin() {
		return c.callMismatchError(s, attempts, at)
	}
	if refusal := c.checkRepeatedCall(s, attempts); refusal != nil {
		return refusal
	}
	refusal := wire.FieldError(wire.BindingMismatch, "causal_id", `this combination of "run_id" and "causal_id" has already been used by a different request`)
	latest := attempts.latest()
	if !s.Began(s.Run(c.Tenant, latest.RunID), c.Caller) {
		return refusal
	}
	obstacle := s.latestReplaceObstacle(attempts, at)
	m := &wire.Mismatch{LatestAttempt: latest.EffectID, Advice: s.stepAdvice(attempts, at), Replaceable: obstacle == "",
		Superseded: c.hasSupersededPayload(s, attempts) && !c.mayRevert(s, attempts)}
	refusal.Mismatch = m
	e := s.Effect(latest.EffectID)
	m.Stopped, m.Reverts = e.isStopped(), m.Superseded && c.asksToRevert(s, attempts)
	if c.hasLostToCorrection(s, e) {
		m.Superseded, m.Withdrawn, refusal.Message = true, c.hasLostToWithdrawal(s, e), c.describeLoss(s, e)
		if m.Replaceable && c.isWithdrawn(e) {
			refusal.Message += "; if it is right after all, " + howToRequestWithdrawn(e)
		}
		return refusal
	}
	if e != nil {
		var phrase string
		m.Members, phrase = c.describeDifferences(s, e)
		refusal.Message += ", which differs in " + phrase
	} else {
		refusal.Message += `, which has been garbage-collected; any member can be the cause, including "task_id"`
	}
	effect := "effect " + string(latest.EffectID)
	switch {
	case slices.Contains(m.Members, "operation"):
		refusal.Message += "; a step cannot change its operation"
		if !m.Stopped {
			return s.ExplainUndecided(c, refusal, at)
		}
	case m.Reverts && !c.NoRevert && !c.namesLatestAttempt(s, attempts):
		refusal.Message += `; this payload has been superseded, and a return to it must name the step's latest attempt in "replaces", which is ` + effect
	case m.Superseded:
		refusal.Message += "; this payload has been superseded, and the step's latest attempt is " + effect
	case c.Replaces != "" && !c.namesLatestAttempt(s, attempts):
		refusal.Message += `; "replaces" names an earlier attempt, and the step's latest is ` + effect
		if m.Replaceable && m.Stopped {
			refusal.Message += ", so name that one to have this request applied"
		} else if m.Replaceable && m.Advice == wire.AdviceWait {
			refusal.Message += ", which can still be sent unless you replace or withdraw it"
		}
	case obstacle != "":
		refusal.Message += "; " + effect + " cannot be replaced, because " + obstacle
		if e != nil && s.canReissue(e, at) {
			refusal.Message += "; an operator can still request it again unless you withdraw it"
		}
	case m.Stopped && c.Replaces != "" && e.loggedReason() == events.ReasonPolicyDenied:
		refusal.Message += "; the policy had ended " + effect + ", so send the correction again to have it decided"
	case m.Stopped && c.Replaces != "":
		refusal.Message += "; " + effect + " was not replaced, so send the correction again to have it decided"
	case m.Stopped:
		refusal.Message += "; a correction of " + effect + ` must name it in "replaces"`
	default:
		refusal.Message += "; " + effect + ` is unchanged, and a correction of it must name it in "replaces"`
	}
	return refusal
}

func (c Prepare) hasLostToWithdrawal(s *State, e *Effect) bool {
	precedesWithdrawal := e.isStopped() && e.Stop.IsWithdrawn && c.isOutdated(s, e)
	return c.isWithdrawn(e) || precedesWithdrawal
}

// describeLoss explains the refusal of a request for which [Prepare.hasLostToCorrection] is true.
func (c Prepare) describeLoss(s *State, e *Effect) string {
	if c.hasLostToWithdrawal(s, e) {
		return "this correction was withdrawn for effect " + string(e.ID) + ", so it is not applied"
	}
	return "this payload has been superseded by a correction, and the step's latest attempt is effect " + string(e.ID)
}

// howToRequestWithdrawn tells how the withdrawn correction of the replaceable attempt e can still be applied.
func howToRequestWithdrawn(e *Effect) string {
	if e.Stop.IsWithdrawn {
		return "have an operator revoke the step (effectd revoke --release-key), and then request it under a new one"
	}
	return "send it through the queue (effectd submit --queue), where its order is known"
}

// repeatMismatch returns the reason why a repeated submit may not advance e, or "" if it may.
//
// The session and the process may differ if e was created by a submit. That
// request has already asked for the admission in the sealed context, and a producer that has
// restarted could otherwise never finish it. The policy cannot read either field.
func (c Prepare) repeatMismatch(s *State, e *Effect) string {
	if !s.Owned(e) {
		return "the effect was requested by an earlier user with the same name"
	}
	isSubmitted := e.Prepared.OnPermit == events.OnPermitAdmit
	if !isSubmitted && e.isBeforeAdmission() && s.hasOtherAuthSource(e, c.TokenID) {
		return "the effect was prepared with another kind of credentials (key or token)"
	}
	fields := differingContextFields(&e.Prepared.Context, c.Request.SealedContext)
	if isSubmitted {
		fields = slices.DeleteFunc(fields, func(name string) bool { return name == "session" || name == "process" })
	}
	if len(fields) == 0 {
		return ""
	}
	return "its context differs from the first request's in " + quoteFields(fields)
}

// explainFrozenRepeat returns the error that tells a producer why its repeated submit did not admit
// e. It returns nil if no submit could admit e now.
func (s *State) explainFrozenRepeat(e *Effect, mismatch string, at events.Instant) *wire.AdmitError {
	if e.State != wire.StatePermitted || s.HasLapsed(e, at) {
		return nil
	}
	message := "this request cannot admit the effect, because " + mismatch
	if s.Owned(e) {
		message += "; send the request as it was first sent, or " + s.howToStartOver(e, at)
	}
	return &wire.AdmitError{Code: wire.EffectContextMismatch, Message: message, At: at}
}
