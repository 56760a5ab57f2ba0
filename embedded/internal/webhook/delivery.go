package webhook

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

const (
	// sendGracePeriod is how long the handler waits if a webhook arrives while the dispatcher is
	// still waiting for the service's response to the original request. It is better to wait than
	// to ask for redelivery, because most services take several minutes to redeliver a webhook.
	sendGracePeriod = time.Second
	pollInterval    = 20 * time.Millisecond
)

// A delivery is a webhook whose signature has been verified.
type delivery struct {
	name     events.OperationName
	verified []*operation.Contract // the contract versions whose secret verifies the signature
	// keyless lists the digests of the contract versions for which this node does not have a valid
	// secret.
	keyless []events.Digest
	request *operation.WebhookRequest
	body    []byte
	digest  events.Digest // digest of the body
}

// record finds the effect that a delivery refers to, classifies the delivery with the effect's
// contract, and submits the result.
func (h *Handler) record(ctx context.Context, d *delivery) (Result, error) {
	matches, err := h.awaitMatches(ctx, d)
	if err != nil {
		return "", err
	}
	for _, m := range matches {
		if result, err := h.recordFor(ctx, d, m); result != Unmatched {
			return result, err
		}
	}
	result, err := h.recordForCollected(ctx, d)
	if result == Unmatched {
		result, err = h.recordStrayReturn(ctx, d)
	}
	if result == Unmatched && len(matches) == 0 {
		result, err = h.recordForListedKey(ctx, d)
	}
	switch {
	case result != Unmatched:
		return result, err
	case len(matches) > 0:
		return Ignored, nil
	}
	return Unmatched, d.checkSubject()
}

// recordFor records a delivery as evidence for one effect. It returns [Unmatched] if the delivery
// proves nothing about that effect.
func (h *Handler) recordFor(ctx context.Context, d *delivery, m match) (Result, error) {
	e, c := m.effect, m.contract
	if c == nil {
		return "", fmt.Errorf("this node does not have a valid signing secret for version %d of the operation, which "+
			"the effect uses", e.Prepared.Binding.OperationVersion)
	}
	result, verdict, err := h.classify(ctx, d, e, c)
	switch isUnusable := verdict.NeedsPayload || verdict.Distrusted || verdict.Nameless != ""; {
	case err != nil:
		return "", err
	case isUnusable && c.Webhook.MayReportReturn(d.request):
		return h.warnOfReturn(ctx, d, c, e)
	case verdict.NeedsPayload:
		step := &e.Prepared.Context
		return h.warn(ctx, d, c, aggregate.ReportUnapplied{Tenant: e.Tenant, RunID: step.RunID, CausalID: step.CausalID})
	case verdict.Aborted:
		return "", fmt.Errorf("%w: %s", errUnreadable, verdict.NoMatch())
	case verdict.Distrusted:
		h.cfg.Logger.Warn("a webhook was not applied", "operation", d.name, "effect_id", e.ID, "error", verdict.NoMatch())
		return Unmatched, nil
	case verdict.Rule == "":
		return Unmatched, nil
	case result.Outcome == events.OutcomeReturned && mayBeAboutReplacement(h.cfg.Ledger.State(), e):
		return "", errors.New("the step's latest attempt has no outcome yet, and the service may have given it the same provider reference")
	case m.mayBeAboutEarlierJob(result.Outcome):
		h.cfg.Logger.Warn("a webhook cannot complete a job, because an earlier attempt of the step has the same reference; "+
			"reconcile or settle the effect", "operation", d.name, "effect_id", e.ID)
		return Unmatched, nil
	}
	// If the effect was collected in the meantime, the refusal makes the service deliver the webhook
	// again.
	o, err := h.cfg.Ledger.Do(ctx, events.SystemActor, aggregate.ReportWebhook{EffectID: e.ID, Result: result})
	switch {
	case err != nil:
		return "", err
	case o.Refusal != nil:
		return "", o.Refusal
	case o.Repeat:
		return Ignored, nil
	}
	return Recorded, nil
}

// errUnreadable means that a webhook may contain a result that the contract cannot read.
var errUnreadable = errors.New("the webhook cannot be classified")

// checkSubject returns [errUnreadable] if the delivery may refer to an effect that cannot be
// identified.
func (d *delivery) checkSubject() error {
	for _, c := range d.verified {
		if err := c.Webhook.CheckSubject(d.request); err != nil {
			return fmt.Errorf("%w: %w", errUnreadable, err)
		}
	}
	return nil
}

// awaitMatches is like [Handler.findMatches] for a state that has caught up (invariant K4).
//
// If requests to the service are still in flight, it waits briefly for them to finish, because a
// response may contain the provider reference, or more detail than the webhook has.
func (h *Handler) awaitMatches(ctx context.Context, d *delivery) ([]match, error) {
	state, err := h.cfg.Current(ctx)
	if err != nil {
		return nil, err
	}
	matches, err := h.findMatches(state, d)
	var running []events.EffectID
	switch {
	case err != nil:
	case len(matches) == 0:
		running = d.sendsAwaitingReference(state)
	case matches[0].effect.State == wire.StateDispatched:
		running = []events.EffectID{matches[0].effect.ID}
	}
	if len(running) == 0 {
		return matches, err
	}
	grace, cancel := context.WithTimeout(ctx, sendGracePeriod)
	defer cancel()
	for isAnySendInFlight(h.cfg.Ledger.State(), running) && wait.For(grace, pollInterval) {
	}
	if state, err = h.cfg.Current(ctx); err != nil {
		return nil, err
	}
	if matches, err = h.findMatches(state, d); err == nil && len(matches) == 0 && isAnySendInFlight(state, running) {
		err = errors.New("no effect has this provider reference yet, but it may belong to a request that is still in flight")
	}
	return matches, err
}

// sendsAwaitingReference lists the in-flight sends whose response could contain the provider
// reference that d refers to.
func (d *delivery) sendsAwaitingReference(s *aggregate.State) (running []events.EffectID) {
	if !slices.ContainsFunc(d.verified, func(c *operation.Contract) bool { return c.Webhook.ByReference && c.Webhook.Subject(d.request) != "" }) {
		return nil
	}
	for _, in := range []wire.State{wire.StateDispatched, wire.StateUnknown} {
		s.Longest(in, func(e *aggregate.Effect, _ events.Instant) bool {
			if e != nil && e.Operation() == d.name && isSendInFlight(e) {
				running = append(running, e.ID)
			}
			return true
		})
	}
	return running
}

// isSendInFlight reports whether a send or a resubmission of the effect is in progress.
func isSendInFlight(e *aggregate.Effect) bool {
	if e == nil {
		return false
	}
	attempt := e.Running()
	return e.State == wire.StateDispatched || attempt != nil && attempt.Method == events.MethodResubmitSameKey
}

func isAnySendInFlight(s *aggregate.State, ids []events.EffectID) bool {
	s = s.Reading()
	return slices.ContainsFunc(ids, func(id events.EffectID) bool { return isSendInFlight(s.Effect(id)) }) || s.Unread() != nil
}

// classify applies the contract's rules to a delivery, and returns the result in a form that is
// safe to write to the log. The verdict names no rule if none matches.
func (h *Handler) classify(ctx context.Context, d *delivery, e *aggregate.Effect, c *operation.Contract) (r aggregate.Result, v operation.Verdict, err error) {
	payload, err := h.cfg.Payloads.Open(ctx, e)
	var seal func(events.Raw) string
	if err == nil && c.Payload == operation.PayloadProtected && c.HasResult() {
		seal, err = h.cfg.Payloads.ResultSealer(ctx, e)
	}
	shredded := errors.Is(err, sealed.ErrGone)
	var conceal func(string) string
	if shredded {
		conceal, err = h.cfg.Payloads.ReferenceConcealer(ctx, h.cfg.Ledger.State(), e)
	}
	if err != nil {
		return r, v, err
	}
	b, secrets := &e.Prepared.Binding, c.Hold(h.cfg.Secret)
	payload = e.WithReferences(payload)
	v, _ = c.ClassifyWebhook(d.request, operation.Input{Shredded: shredded, Exposed: e.Prepared.Exposed, ConcealReference: conceal, Payload: payload, Precondition: b.Precondition, Resource: b.Resource,
		EffectID: e.SentID(), IdempotencyKey: b.IdempotencyKey, ProviderRef: e.ProviderRef(), SentAt: h.cfg.Ledger.State().Head().Clock.WallTime(e.SentAt()).Time(), Secret: secrets.Value,
		IsClosed: h.cfg.Ledger.State().DistrustsUnsafeRules(e)})
	r = aggregate.Result{Outcome: v.Outcome, Means: v.Means, Reason: events.ReasonReconciled, Cost: v.Cost, CostInvalid: v.CostInvalid, ProviderRef: v.ProviderRef,
		Evidence: events.Evidence{Source: aggregate.SourceWebhook, At: events.InstantOf(h.cfg.Now()), SHA256: d.digest, Rule: v.Rule, Named: v.Named,
			Result: v.Result, Detail: v.ResultError}}
	return r.Kept(c, payload, secrets.Values()).Sealed(c, seal).Embeddable(), v, nil
}
