package aggregate

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// SourceWebhook is the source of evidence that a service has sent by webhook.
const SourceWebhook = "webhook"

// ReportWebhook carries the result that a verified webhook proves about an effect. Services
// redeliver and reorder webhooks, so a result with no new information is treated as a repeat and
// emits no event.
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
		return wire.NewError(wire.InvalidRequest, "the effect's contract has no webhook rule with this outcome")
	}
	t.d.EffectID, t.d.Repeat = e.ID, true
	c.Result.Reason, c.Result.Evidence.Source, c.Result.Retry = events.ReasonReconciled, SourceWebhook, false
	r := t.enforceRequiredEvidence(e, t.s.bounded(e, c.Result))
	switch {
	case r.Outcome == events.OutcomeUnknown:
	case e.State == wire.StateDispatched && !r.isFinal():
		// Wait for the send to finish, because the service's response may also report the job's
		// status, and that report must not count as a contradiction.
		return wire.NewError(wire.LedgerUnavailable, "the effect is still being sent; deliver the webhook again")
	case e.State != wire.StateSettled:
		t.settleWithEvidence(e, events.SystemActor, r, settleOptions{})
	case t.s.isCompletable(e) && r.isFinal():
		t.complete(e, events.SystemActor, r, settleOptions{})
	case !slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool {
		return c.Outcome == r.Outcome && c.Evidence.Source == SourceWebhook
	}):
		t.recordContradiction(e, events.SystemActor, r)
	}
	return nil
}

// MayHaveBeenSent reports whether the effect was claimed, in this log or possibly in missing
// history.
func (e *Effect) MayHaveBeenSent() bool { return e.Claim != nil || e.Unknown != nil }

// isLateAcceptance reports whether r is a late acceptance of a job whose final result is
// already recorded, with at least one of the two delivered by webhook. Webhooks can arrive out of
// order, so such an acceptance is not a contradiction.
func (e *Effect) isLateAcceptance(r Result) bool {
	return r.Means == events.MeansAccepted && e.Settled.Outcome != events.OutcomeNoEffect &&
		(r.Evidence.Source == SourceWebhook || e.Settled.Evidence.Source == SourceWebhook)
}

// referenceRow returns the id of the effect's [KindReference] row, or "" if the effect has none.
func (e *Effect) referenceRow() string {
	if !e.FoundByReference || e.ProviderRef() == "" {
		return ""
	}
	return referencePrefix(e.Operation(), e.ProviderRef()) + string(e.ID)
}

func referencePrefix(name events.OperationName, reference string) string {
	return string(name) + "\x00" + string(events.DigestBytes([]byte(reference)))[:32]
}

// EffectsWithReference returns the operation's effects that have the given provider reference. It
// finds only effects whose contract matches webhooks by reference.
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
	for r := range s.rows(KindReference, prefix) {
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
