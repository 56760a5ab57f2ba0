package aggregate

import (
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// SourceWebhook is the source that is recorded for evidence received from a service's webhook.
const SourceWebhook = "webhook"

// ReportWebhook is a command that records the result that a verified webhook reports for an effect.
// Services can deliver webhooks more than once or out of order, so a result that adds no new
// information is treated as a repeat and does not emit an event.
type ReportWebhook struct {
	EffectID events.EffectID
	Result   Result
}

func (c ReportWebhook) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	if e == nil || !e.MayHaveBeenSent() {
		return wire.NoSuchEffect()
	}
	if op := t.s.contract(&e.Prepared.Binding); op == nil || !op.Contract.Webhook.Proves(c.Result.Outcome) {
		return wire.NewError(wire.InvalidRequest, "the effect's contract does not define a webhook rule for this outcome")
	}
	t.d.EffectID, t.d.Repeat = e.ID, true
	c.Result.Reason, c.Result.Evidence.Source, c.Result.Retry = events.ReasonReconciled, SourceWebhook, false
	r := t.enforceRequiredEvidence(e, t.s.sanitizeResult(e, c.Result))
	isAmbiguous := t.s.mayBeEarlierFailure(e, r) || e.cannotEndCall(r)
	switch {
	case r.Outcome == events.OutcomeUnknown:
	case e.State == wire.StateUnknown && isAmbiguous: // the effect stays unknown
	case e.State == wire.StateDispatched && isAmbiguous, e.State == wire.StateDispatched && !r.isFinal():
		// Have the service retry after the send has finished. The response to the send may also
		// report the job's status, and recording the webhook first could make that response look
		// like a contradiction.
		return wire.NewError(wire.LedgerUnavailable, "the effect is still being sent; deliver the webhook again")
	case e.State != wire.StateSettled:
		t.settleWithEvidence(e, events.SystemActor, r, settleOptions{})
	case t.s.isCompletable(e) && r.isFinal() && !t.s.concernsOtherJob(e, r) && !isAmbiguous:
		t.complete(e, events.SystemActor, r, settleOptions{})
	default:
		t.recordContradiction(e, events.SystemActor, r)
	}
	return nil
}

// concernsOtherJob reports whether r may be the result of a job that an earlier request of e's step
// started, before a retry or a resubmission. Such a result must not complete e's job, because a
// failure would release the business key while that job is still running.
func (s *State) concernsOtherJob(e *Effect, r Result) bool {
	return s.Format() >= 4 && e.hasEarlierRequest() && r.ProviderRef != "" && e.ProviderRef() != "" && r.ProviderRef != e.ProviderRef()
}

// MayHaveBeenSent reports whether the effect has been claimed for sending, or might have been
// claimed in a part of the history that is missing from this log.
func (e *Effect) MayHaveBeenSent() bool { return e.Claim != nil || e.Unknown != nil }

// isLateAcceptance reports whether r announces that a job was accepted even though the job's final
// result has already been recorded. It applies only if at least one of the two reports came from a
// webhook. Webhooks can arrive out of order, so such an acceptance is not a contradiction.
func (e *Effect) isLateAcceptance(r Result) bool {
	return r.Means == events.MeansAccepted && e.Settled.Outcome != events.OutcomeNoEffect &&
		(r.Evidence.Source == SourceWebhook || e.Settled.Evidence.Source == SourceWebhook)
}

// referenceRowID returns the ID of the row that indexes the effect by its provider reference (see
// [KindReference]), or "" if there is no such row.
func (e *Effect) referenceRowID() string {
	if !e.FoundByReference || e.ProviderRef() == "" {
		return ""
	}
	return referencePrefix(e.Operation(), e.ProviderRef()) + string(e.ID)
}

func referencePrefix(name events.OperationName, reference string) string {
	return string(name) + "\x00" + string(events.DigestBytes([]byte(reference)))[:32]
}

// EffectsWithReference returns the effects of the named operation that have the given provider
// reference. An effect can be found only if its contract uses the provider reference to match
// webhooks to effects.
func (s *State) EffectsWithReference(name events.OperationName, reference string) (found []*Effect) {
	matches := func(e *Effect) bool {
		return e != nil && e.Prepared != nil && e.FoundByReference && e.ProviderRef() == reference && e.Operation() == name
	}
	s.effects.Scan(func(_ string, e *Effect) bool {
		if matches(e) {
			found = append(found, e)
		}
		return true
	})
	prefix := referencePrefix(name, reference)
	for r := range s.scanRows(KindReference, prefix) {
		id, ok := strings.CutPrefix(r.ID, prefix)
		if !ok {
			break
		}
		if e := s.Effect(events.EffectID(id)); !s.InMemory(events.EffectID(id)) && matches(e) {
			found = append(found, e)
		}
	}
	return found
}
