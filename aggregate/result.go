package aggregate

import (
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Results
//
// Once a request may have left, an error does not show that nothing happened. So only typed
// evidence settles a claimed effect, and any other result makes it unknown (A7). The effect keeps
// its whole reservation until it is settled (A6), and is settled at most once (A3).
//
// For example, the service answers a refund with a response that the contract classifies as
// succeeded. The dispatcher's [Report] settles the effect, and its cost is charged. If no report
// arrives within [Grace] of the claim's deadline, the sweep makes the effect unknown. A late report
// can still settle it, and otherwise unknown.go takes over. Evidence for an effect that is already
// settled goes to evidence.go.
//
// A [Result] has an outcome, if one is proven, and evidence, from which secrets are removed before
// it is stored. A result is spooled if the dispatcher had to keep it locally before it reached the
// log. An effect that is found unsendable before its claim settles as no_effect, and so does an
// inconclusive send of a read-only operation ([draft.settleReadOnly]).
//
// The chapter has no other file. Package operation classifies responses, [chargedCost] in budget.go
// computes the cost, and storage_capacity.go trims evidence to the space that is reserved for it.
// See specification sections 5, 8.
//
// Replay: Apply reaches none of this file, which only prepares and decides new commands.
// core_apply.go folds the events. aggregate/audit rechecks outcomes, evidence and costs in its
// settle.go and result.go, which need the same change.

// decide records the result of a claimed send. A proven outcome settles the effect, and any other
// result makes it unknown (invariant A7).
func (c Report) decide(tx *draft) *wire.Error {
	e := tx.s.Effect(c.EffectID)
	if e == nil || e.Claim == nil || e.IntentSHA256() != c.IntentSHA256 {
		return wire.NoSuchEffect()
	}
	if DigestNonce(c.Nonce) != e.Claim.NonceSHA256 {
		return wire.NewError(wire.Forbidden, "the result was reported by a dispatcher other than the one that claimed the effect")
	}
	tx.d.EffectID, tx.mayRepeat = e.ID, true
	over := c.Result.isQuiescent()
	c.Result = tx.enforceRequiredEvidence(e, tx.s.sanitizeResult(e, c.Result))
	passing := trimInconclusive(c.Result).Evidence
	known := e.hasEvidence(c.Result.Evidence) || e.hasEvidence(passing)
	switch {
	case c.Result.Outcome != events.OutcomeUnknown && e.State == wire.StateSettled:
		tx.recordOvertakenResult(e, events.SystemActor, c.Result)
	case c.Result.Outcome != events.OutcomeUnknown:
		tx.settleWithEvidence(e, events.SystemActor, c.Result, settleOptions{late: e.State == wire.StateUnknown, auditIncomplete: c.AuditIncomplete})
	case e.State == wire.StateDispatched && tx.s.isReadOnly(e):
		tx.settleReadOnly(e, c.Result.Reason, passing, c.AuditIncomplete)
	case e.State == wire.StateDispatched:
		tx.markUnknown(e, events.Unknown{Reason: c.Result.Reason, Evidence: &passing, SendEnded: over,
			AuditIncomplete: c.AuditIncomplete})
		tx.hasAdvanced = true
	}
	if !c.AuditIncomplete {
		return nil
	}
	if !known || tx.wasStoredLate(e, c.Result) {
		tx.markSpooled(tx.s.Effect(e.ID), c.Result.Outcome, passing)
	}
	return nil
}

// settleOptions describes how the evidence for a settlement arrived.
type settleOptions struct {
	late            bool
	auditIncomplete bool
	attempt         events.AttemptID
	signed          *events.Settled // the operator's statement, signature and public key
}

// settleWithEvidence settles an effect with typed evidence. The first settlement wins. Later
// evidence is ignored if it agrees with the settlement, and is otherwise recorded as a
// contradiction. Evidence that must wait for an operator is deferred.
func (tx *draft) settleWithEvidence(e *Effect, actor events.Actor, r Result, as settleOptions) {
	if e.State == wire.StateSettled {
		tx.recordContradiction(e, actor, r)
		return
	}
	if why := tx.s.deferralCause(e, r); why != "" {
		tx.deferEvidence(e, actor, r, why)
		return
	}
	if a := e.Running(); a != nil && a.AttemptID != as.attempt {
		e = tx.emitEffectEvent(e, actor, events.ReconcileEnded{AttemptID: a.AttemptID, Result: events.AttemptSuperseded})
	}
	cost, overrun, invalid := chargedCost(e, r)
	if r.Outcome == events.OutcomeNoEffect && e.Claim != nil && tx.s.isReadOnly(e) {
		// Charge for a read even if it failed, so that the budget limits the number of reads.
		cost[UnitEffects] = 1
	}
	settled := events.Settled{Outcome: r.Outcome, Means: r.Means, Reason: r.Reason, Evidence: r.Evidence, Cost: cost,
		CostInvalid: invalid, Overrun: overrun, ProviderRef: r.ProviderRef, Late: as.late, AuditIncomplete: as.auditIncomplete, AttemptID: as.attempt}
	settled.StatedCost = statedCost(r)
	if tx.s.allowsRetry(e, r) {
		settled.Retry, settled.RetryAfterMS = true, min(max(r.RetryAfterMS, 0), wire.MaxMS)
	}
	if as.signed != nil {
		settled.Statement, settled.Signature, settled.PublicKey = as.signed.Statement, as.signed.Signature, as.signed.PublicKey
		settled.WebAuthn = as.signed.WebAuthn
	}
	tx.keepTrying(tx.emitEffectEvent(e, actor, settled))
	tx.applyDeferred(e.ID, e.Deferred)
	tx.hasAdvanced = true
}

// decide settles an effect that was found to be unsendable before it was claimed.
func (c Abandon) decide(tx *draft) *wire.Error {
	e := tx.s.Effect(c.EffectID)
	if e == nil || e.Admission == nil || e.IntentSHA256() != c.IntentSHA256 {
		return wire.NoSuchEffect()
	}
	tx.d.EffectID = e.ID
	if e.State != wire.StateAdmitted {
		tx.d.Repeat = true
		return nil
	}
	tx.emitEffectEvent(e, events.SystemActor, events.Settled{Outcome: events.OutcomeNoEffect, Reason: events.ReasonUnsendable,
		Evidence: events.Evidence{Source: "ledger", At: tx.in.At, Detail: c.Detail}, Cost: events.Amounts{}})
	return nil
}

// maxConfirmDelay is how long a dispatcher may wait for the log to acknowledge a result. After
// that, the result is marked as spooled.
const maxConfirmDelay = 5 * time.Second

// wasStoredLate reports whether a spooled result that is already in the log was stored late.
//
// The entry's timestamp does not reveal the delay, because it records when the entry was decided.
// An entry can be decided just before an outage and stored only afterward.
//
// Instead, the method relies on the dispatcher. If the dispatcher that reports the spooled result
// is still running, it must have been waiting for the log's acknowledgement all this time. The same
// does not follow if the dispatcher has restarted, because it may simply have failed to delete the
// spooled copy.
func (tx *draft) wasStoredLate(e *Effect, r Result) bool {
	return !tx.s.hasIncarnationEnded(e.Claim.Dispatcher) && tx.s.wallNow(tx.in.At).Sub(r.Evidence.At) >= maxConfirmDelay
}

// markSpooled records that an effect's result had to be stored in the local spool before it reached
// the log. It does nothing if this has already been recorded for the effect.
func (tx *draft) markSpooled(e *Effect, o events.Outcome, evidence events.Evidence) {
	if e.AuditIncomplete() {
		return
	}
	tx.emitEffectEvent(e, events.SystemActor, events.Spooled{Outcome: o, Evidence: evidence})
	tx.hasAdvanced = true
}

// hasEvidence reports whether the log already contains the evidence, in which case a spooled result
// is only a duplicate.
func (e *Effect) hasEvidence(evidence events.Evidence) bool {
	switch {
	case e.Unknown != nil && e.Unknown.Evidence != nil && isSameEvidence(*e.Unknown.Evidence, evidence),
		e.Settled != nil && isSameEvidence(e.Settled.Evidence, evidence),
		e.Completion != nil && isSameEvidence(e.Completion.Evidence, evidence),
		e.Corroborated != nil && isSameEvidence(e.Corroborated.Evidence, evidence):
		return true
	}
	return slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool { return isSameEvidence(c.Evidence, evidence) }) ||
		slices.ContainsFunc(e.Deferred, func(d events.EvidenceDeferred) bool { return isSameEvidence(d.Evidence, evidence) })
}

// isSameEvidence reports whether a and b are equal. The timestamp of operator evidence is ignored,
// because it is only the submission time.
func isSameEvidence(a, b events.Evidence) bool {
	if a.Source == sourceOperator && b.Source == sourceOperator {
		a.At, b.At = 0, 0
	}
	return events.DigestOf(a) == events.DigestOf(b)
}

// markUnknown records that a send has no proven outcome. The effect keeps its reservation (invariant
// A6). An automatic pause is in the same entry, so that no effect can be claimed between the two events.
func (tx *draft) markUnknown(e *Effect, d events.Unknown) {
	tx.emitEffectEvent(e, events.SystemActor, d)
	tx.pauseAfterUnknown(e)
}

// markLost marks an effect as unknown because its dispatcher will not report a result in time.
func (tx *draft) markLost(e *Effect) {
	if e.IsCall() {
		tx.markUnreported(e)
		return
	}
	ended := tx.s.hasIncarnationEnded(e.Claim.Dispatcher)
	detail := "the dispatcher did not report a result before the deadline"
	if ended {
		detail = "the process that claimed the effect has exited"
	}
	evidence := events.Evidence{Source: "ledger", At: tx.in.At, Detail: detail}
	if tx.s.isReadOnly(e) {
		tx.settleReadOnly(e, events.ReasonDispatcherLost, evidence, false)
		return
	}
	tx.markUnknown(e, events.Unknown{Reason: events.ReasonDispatcherLost, SendEnded: ended, Evidence: &evidence})
}

// Result is the result of a send, a query or a resubmission. A zero Outcome means that nothing is
// proven, and Reason then explains why.
type Result struct {
	Outcome  events.Outcome  `json:"outcome"`
	Means    events.Means    `json:"means,omitzero"`
	Reason   events.Reason   `json:"reason"`
	Evidence events.Evidence `json:"evidence"`
	// Cost is the measured cost. Units that were not measured are omitted.
	Cost        events.Amounts `json:"cost,omitempty"`
	CostInvalid bool           `json:"cost_invalid,omitzero"`
	ProviderRef string         `json:"provider_ref,omitzero"`
	// Retry is true if the outcome rule that matched specifies "retry: true". `Evidence.Rule`
	// identifies that rule.
	Retry bool `json:"retry,omitzero"`
	// RetryAfterMS is the delay that the service requested, or 0.
	RetryAfterMS int64 `json:"retry_after_ms,omitzero"`
}

// Embeddable returns a copy of r without the service's result if no message or event can hold that.
func (r Result) Embeddable() Result {
	if !isEmbeddable(r.Evidence.Result) {
		r.Evidence.Result = nil
	}
	return r
}

// customRule is recorded as the rule of a result that a custom adapter drew from a response by its
// own means. The audit can then tell such a result from one whose rule was removed from the log.
const customRule = "custom"

// hasUnnamedRule reports whether r draws an outcome from a response without naming a rule, and is not
// the file adapter's report of a written file.
func (e *Effect) hasUnnamedRule(r Result) bool {
	isWrite := e.Prepared.Binding.Adapter.Kind == operation.KindFile && r.Outcome == events.OutcomeSucceeded && len(r.Cost) == 0
	return r.Outcome != events.OutcomeUnknown && r.Evidence.SHA256 != "" && r.Evidence.Rule == "" && !isWrite
}

// isEmbeddable reports whether a result is canonical JSON that can be embedded in any message
// without exceeding [events.MaxDepth]. Readers reject messages that exceed this depth, and would
// then lose the outcome along with the result.
func isEmbeddable(result events.Raw) bool {
	if len(result) == 0 {
		return true
	}
	const envelopeDepth = 16
	nested := strings.Repeat("[", envelopeDepth) + string(result) + strings.Repeat("]", envelopeDepth)
	canonical, err := events.Canonicalize([]byte(nested))
	return err == nil && string(canonical) == nested
}

// isQuiescent reports whether every request and process that the send started has finished.
func (r Result) isQuiescent() bool { return r.Evidence.Cleanup == nil || r.Evidence.Cleanup.Over }

// NotSent is the error for a request that is known to have failed before any of its bytes were
// sent.
type NotSent string

func (e NotSent) Error() string { return string(e) }

// Kept returns the part of a result that may be stored. It removes secrets and the hidden fields of
// a protected payload. Evidence.Result may still contain hidden fields, so the caller must move
// that value into Evidence.ResultSealed.
func (r Result) Kept(c *operation.Contract, p operation.Payload, secrets []string) Result {
	r = r.Scrubbed(secrets)
	if c.Payload == operation.PayloadProtected {
		result := r.Evidence.Result
		hidden := c.Hidden(p)
		digests := operation.FindDigests(r.ProviderRef+" "+string(r.Evidence.Named)+r.Evidence.Detail, append(hidden, string(p.Raw())))
		r = r.Scrubbed(append(digests, hidden...))
		r.Evidence.Result = result
		// The digest of a response or file could be used to confirm a guess about the payload.
		r.Evidence.SHA256 = ""
	}
	return r
}

// Scrubbed replaces secret values wherever a service may have echoed them.
func (r Result) Scrubbed(secrets []string) Result {
	if r.Evidence.Detail != "" { // an error message may quote an encoded secret
		var encoded operation.Scrubber
		encoded.Add(secrets...)
		r.Evidence.Detail = encoded.Text(r.Evidence.Detail)
	}
	for _, secret := range secrets {
		if secret == "" {
			continue
		}
		quoted := string(events.CanonicalOf(secret))
		quoted = quoted[1 : len(quoted)-1] // as it appears inside a JSON string
		r.ProviderRef = strings.ReplaceAll(r.ProviderRef, secret, secretPlaceholder)
		r.Evidence.Detail = strings.ReplaceAll(r.Evidence.Detail, secret, secretPlaceholder)
		if len(r.Evidence.Named) > 0 {
			r.Evidence.Named = scrubJSON(r.Evidence.Named, quoted)
		}
		if len(r.Evidence.Result) > 0 {
			r.Evidence.Result = scrubJSON(r.Evidence.Result, quoted)
		}
	}
	return r
}

const secretPlaceholder = "[secret]"

// scrubJSON replaces a secret inside canonical JSON. If the result would be invalid, it replaces
// the whole document.
func scrubJSON(raw events.Raw, quoted string) events.Raw {
	out, err := events.Canonicalize([]byte(strings.ReplaceAll(string(raw), quoted, secretPlaceholder)))
	if err != nil {
		return events.CanonicalOf(secretPlaceholder)
	}
	return out
}

// maxEvidenceString is the maximum length in bytes of each string in a result's evidence.
const maxEvidenceString = 1 << 10

// truncateEvidence returns a copy of the result whose evidence is truncated to fit in a record, so
// that an admitted effect can always be settled (specification sections 13, 14). The outcome is
// never changed.
func (r Result) truncateEvidence() Result {
	for _, text := range []*string{&r.Evidence.Detail, &r.Evidence.Reference, &r.Evidence.Rule, &r.Evidence.Source} {
		if len(*text) > maxEvidenceString {
			*text = strings.ToValidUTF8((*text)[:maxEvidenceString], "")
		}
	}
	// Drop the reference, because a truncated one could identify something else.
	if len(r.ProviderRef) > MaxEvidence {
		r.ProviderRef = ""
	}
	if len(r.Evidence.Named) > MaxEvidence {
		r.Evidence.Named = events.CanonicalOf("too large to keep")
	}
	return r
}

// KeptResponse returns the response in the form that may be stored, with secrets removed by
// [operation.Contract.Scrubber]. It returns false if the contract does not store responses for the
// outcome. If the body is truncated, trailing bytes that could be the start of a secret are
// removed.
func KeptResponse(c *operation.Contract, r operation.Response, truncated bool, outcome events.Outcome, in operation.Input) (operation.Response, bool) {
	if c.ResponseLimit(outcome) == 0 {
		return operation.Response{}, false
	}
	if c.ReturnHidden {
		in.Payload = operation.Payload{} // only the secrets are removed
	}
	kept := c.Scrubber(in, r.Tokens...).Response(r)
	if truncated {
		secrets := slices.Concat(r.Tokens, c.Hold(in.Secret).Values())
		if c.Payload == operation.PayloadProtected {
			secrets = append(secrets, c.Hidden(in.Payload)...)
		}
		kept.Body = trimSecretPrefix(kept.Body, secrets)
	}
	return kept, true
}

const (
	// encodingBytes are the characters that can occur in base64 and in escape sequences.
	encodingBytes = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_%\\&#;\r\n"
	// maxExpansion is the maximum number of bytes that one byte can expand to when it is
	// base64-encoded and then escaped for JSON or XML.
	maxExpansion = 8
)

// trimSecretPrefix removes the bytes at the end of body that could belong to an encoded secret.
func trimSecretPrefix(body []byte, secrets []string) []byte {
	var suspect [256]bool
	for _, b := range []byte(encodingBytes + strings.Join(secrets, "")) {
		suspect[b] = true
	}
	longest := 0
	for _, secret := range secrets {
		longest = max(longest, len(secret))
	}
	end, limit := len(body), max(0, len(body)-longest*maxExpansion)
	for end > limit && suspect[body[end-1]] {
		end--
	}
	return body[:end]
}
