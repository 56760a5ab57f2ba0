package webhook

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// recordStrayReturn keeps a return that no effect's rules have taken from being lost (invariant K6). It returns
// [Unmatched] for any other delivery.
func (h *Handler) recordStrayReturn(ctx context.Context, d *delivery) (Result, error) {
	i := slices.IndexFunc(d.verified, func(c *operation.Contract) bool {
		return c.Webhook.Subject(d.request) != "" && c.Webhook.MayReportReturn(d.request)
	})
	if i < 0 {
		return Unmatched, nil
	}
	c, s := d.verified[i], h.cfg.Ledger.State().Reading()
	candidates, err := h.candidateEffects(s, c, c.Webhook.Subject(d.request))
	if err = errors.Join(err, s.Unread()); err != nil {
		return "", err
	}
	for _, e := range candidates {
		own := s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
		if e.Operation() != d.name || !e.MayHaveBeenSent() || own == nil {
			continue
		}
		if w := own.Contract.Webhook; w == nil || w.Subject(d.request) == "" || !w.MayReportReturn(d.request) {
			return h.warnOfReturn(ctx, d, c, e)
		}
	}
	if len(candidates) > 0 || !c.Webhook.ByReference {
		return Unmatched, nil
	}
	result := Unmatched
	for _, e := range s.EffectsWithReference(d.name, c.Webhook.Subject(d.request)) { // several steps have the reference
		if e.Returned != nil {
			continue
		}
		if result, err = h.warnOfReturn(ctx, d, c, e); err != nil {
			return "", err
		}
	}
	if result == Unmatched && hasUnknownEffect(s, d.name) {
		return "", errors.New("no effect has this provider reference yet, but the return may be that of an effect whose outcome is unknown")
	}
	if result == Unmatched && h.cfg.AwaitsRepeats != nil {
		if awaits, err := h.cfg.AwaitsRepeats(d.name); awaits || err != nil {
			return "", cmp.Or(err, errors.New("no effect has this provider reference yet, but the return may be that of a key that was already sent"))
		}
	}
	return result, s.Unread()
}

func (h *Handler) warnOfReturn(ctx context.Context, d *delivery, c *operation.Contract, e *aggregate.Effect) (Result, error) {
	step := &e.Prepared.Context
	return h.warn(ctx, d, c, aggregate.ReportUnapplied{Tenant: e.Tenant, RunID: step.RunID, CausalID: step.CausalID, IsReturn: true})
}

// mayBeAboutReplacement reports whether a return that has found e by its reference may be that of a later attempt,
// whose own reference is not known yet.
func mayBeAboutReplacement(s *aggregate.State, e *aggregate.Effect) bool {
	if !e.FoundByReference {
		return false
	}
	latest := s.Effect(s.LatestAttempt(e.Tenant, e.Prepared.Context.RunID, e.Prepared.Context.CausalID))
	return latest != nil && latest.ID != e.ID && latest.MayHaveBeenSent() && latest.Settled == nil
}

func hasUnknownEffect(s *aggregate.State, name events.OperationName) (isFound bool) {
	s.Longest(wire.StateUnknown, func(e *aggregate.Effect, _ events.Instant) bool {
		isFound = e != nil && e.Operation() == name
		return !isFound
	})
	return isFound
}
