package webhook

import (
	"cmp"
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// A match is a live effect that a delivery may be about.
type match struct {
	effect   *aggregate.Effect
	contract *operation.Contract // nil if this node cannot verify the signature for the effect's version
	// sameReference lists the earlier attempts that have the provider reference by which the effect was found.
	sameReference []*aggregate.Effect
}

// findMatches returns the effects that a delivery refers to, latest attempt first. An effect matches
// only if the webhook rules of its own contract version identify it (invariant K2).
func (h *Handler) findMatches(s *aggregate.State, d *delivery) (all []match, _ error) {
	s = s.Reading()
	for _, c := range d.verified {
		candidates, err := h.candidateEffects(s, c, c.Webhook.Subject(d.request))
		if err = errors.Join(err, s.Unread()); err != nil {
			return nil, err
		}
		for i, e := range candidates {
			switch version := e.Prepared.Binding.OperationDigest; {
			case !e.MayHaveBeenSent():
			case version == c.Digest && c.Webhook.ByReference:
				all = append(all, match{effect: e, contract: c, sameReference: candidates[i+1:]})
			case version == c.Digest:
				all = append(all, match{effect: e, contract: c})
			case slices.Contains(d.keyless, version):
				all = append(all, match{effect: e})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b match) int { return latestFirst(a.effect, b.effect) })
	return all, nil
}

// candidateEffects returns the attempts of one step whose provider reference or idempotency key equals
// `subject`, latest first. Keys are compared in the format that was sent to the service.
func (h *Handler) candidateEffects(s *aggregate.State, c *operation.Contract, subject string) (all []*aggregate.Effect, _ error) {
	if subject == "" {
		return nil, nil
	}
	if c.Webhook.ByReference {
		return h.attemptsWithReference(s, c.Name, subject), nil
	}
	ids, err := h.cfg.AttemptsWithKey(events.IdempotencyKey(subject))
	for _, id := range ids {
		if e := s.Effect(id); e != nil && string(c.KeySent(e.Prepared.Binding.IdempotencyKey)) == subject {
			all = append(all, e)
		}
	}
	return all, err
}

func (h *Handler) attemptsWithReference(s *aggregate.State, o events.OperationName, reference string) []*aggregate.Effect {
	all := s.EffectsWithReference(o, reference)
	if slices.ContainsFunc(all, func(e *aggregate.Effect) bool { return e.FirstID() != all[0].FirstID() }) {
		h.cfg.Logger.Warn("ignoring a webhook whose reference matches several effects", "operation", o, "effect_id", all[0].ID)
		return nil
	}
	slices.SortFunc(all, latestFirst)
	return all
}

func latestFirst(a, b *aggregate.Effect) int { return cmp.Compare(attemptNumber(b), attemptNumber(a)) }

func attemptNumber(e *aggregate.Effect) int {
	if r := e.Prepared.Binding.Retry; r != nil {
		return r.Number
	}
	return 1
}

// mayBeAboutEarlierJob reports whether an outcome must not complete the effect's job, because it may be
// a late copy of an earlier attempt's. A failure would allow another attempt while the job is running.
func (m match) mayBeAboutEarlierJob(outcome events.Outcome) bool {
	return outcome != events.OutcomeReturned && m.effect.Accepted() && slices.ContainsFunc(m.sameReference, func(earlier *aggregate.Effect) bool {
		return outcome != events.OutcomeSucceeded || hasSucceeded(earlier)
	})
}

func hasSucceeded(e *aggregate.Effect) bool {
	if e.Completion != nil {
		return e.Completion.Outcome == events.OutcomeSucceeded
	}
	return e.Settled != nil && e.Settled.Outcome == events.OutcomeSucceeded
}
