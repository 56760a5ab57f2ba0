package webhook

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// recordForCollected raises a warning if a delivery that applies to no live effect names the
// idempotency key of a collected one, or the reference of one that can be returned (invariant K5).
// The version of that effect is no longer known,
// so the rules of every verified version are tried.
func (h *Handler) recordForCollected(ctx context.Context, d *delivery) (Result, error) {
	result := Unmatched
	for _, c := range d.verified {
		key := c.Webhook.Subject(d.request)
		isIndexed := !c.Webhook.ByReference || c.HasReturnRule()
		if key == "" || !isIndexed {
			continue
		}
		step, err := h.latestCollected(c, key)
		switch {
		case err != nil:
			return "", err
		case step == nil || step.Operation != "" && step.Operation != d.name:
		case c.Webhook.MayMatch(d.request):
			return h.warn(ctx, d, c, aggregate.ReportUnapplied{Tenant: step.Tenant, RunID: step.RunID, CausalID: step.CausalID})
		default:
			result = Ignored
		}
	}
	return result, nil
}

// latestCollected returns the record of the latest collected attempt that a webhook of c identifies, or nil.
func (h *Handler) latestCollected(c *operation.Contract, subject string) (_ *aggregate.Causal, err error) {
	var ids []events.EffectID
	if c.Webhook.ByReference {
		s := h.cfg.Ledger.State().Reading()
		ids = s.CollectedWithReference(c.Name, subject)
		err = s.Unread()
	} else {
		ids, err = h.cfg.AttemptsWithKey(events.IdempotencyKey(subject))
	}
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		if c, err := h.cfg.Collected(id); c != nil || err != nil {
			return c, err
		}
	}
	return nil, nil
}

// warn records that a delivery cannot be applied to the effect that `report` identifies.
func (h *Handler) warn(ctx context.Context, d *delivery, c *operation.Contract, report aggregate.ReportUnapplied) (Result, error) {
	report.Operation, report.Fingerprint = d.name, h.fingerprint(d, c)
	return h.submitWarning(ctx, report)
}

// recordForListedKey logs a delivery under its key if that is recorded as already sent, and no effect can have been
// sent with it (invariant K7). A success is not logged, because it is what the listing states.
func (h *Handler) recordForListedKey(ctx context.Context, d *delivery) (Result, error) {
	s := h.cfg.Ledger.State().Reading()
	for _, c := range d.verified {
		key := c.ParseKeySent(c.Webhook.Subject(d.request))
		if c.Webhook.ByReference || !s.IsListed(d.name, key) {
			continue
		}
		if outcome := c.Webhook.PossibleSetback(d.request); outcome != "" {
			return h.submitWarning(ctx, aggregate.ReportKey{Operation: d.name,
				KeyReported: events.KeyReported{Fingerprint: h.fingerprint(d, c), IdempotencyKey: key, Outcome: outcome}})
		}
	}
	if err := s.Unread(); err != nil {
		return "", err
	}
	return Unmatched, nil
}

// fingerprint returns a digest of a delivery. It is keyed, because the body can contain values of a protected payload.
func (h *Handler) fingerprint(d *delivery, c *operation.Contract) events.Digest {
	secret, _ := h.cfg.Secret(c.Webhook.Verify.Secret)
	mac := hmac.New(sha256.New, []byte("effectd unapplied evidence\x00"+secret))
	mac.Write(d.body)
	return events.Digest(hex.EncodeToString(mac.Sum(nil)))
}

func (h *Handler) submitWarning(ctx context.Context, report aggregate.Command) (Result, error) {
	o, err := h.cfg.Ledger.Do(ctx, events.SystemActor, report)
	switch {
	case err != nil:
		return "", err
	case o.Refusal != nil && o.Refusal.Code == wire.UnknownEffect:
		return Unmatched, nil
	case o.Refusal != nil:
		return "", o.Refusal
	case o.Repeat:
		return Ignored, nil
	}
	return Recorded, nil
}
