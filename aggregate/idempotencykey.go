package aggregate

import "github.com/effectd/effectd/events"

// idempotencyKey derives the idempotency key from the ledger ID, tenant, run ID and causal ID. A
// ledger that was restored, moved or copied therefore reuses the original key, even for a request
// that is missing from its log. In log format 1, the key is derived from the effect ID and the
// payload instead.
func (s *State) idempotencyKey(id events.EffectID, payload events.Digest, c *events.Context) events.IdempotencyKey {
	if s.Format() < 2 {
		return hashIdempotencyKey(struct {
			V             int             `json:"v"`
			LedgerID      events.LedgerID `json:"ledger_id"`
			EffectID      events.EffectID `json:"effect_id"`
			PayloadSHA256 events.Digest   `json:"payload_sha256"`
		}{1, s.head.LedgerID, id, payload})
	}
	return s.stepKey(c.Tenant, c.RunID, c.CausalID, 0)
}

// stepKey returns the idempotency key that a step has after the given number of changes.
func (s *State) stepKey(tenant events.Tenant, run events.RunID, first events.CausalID, changes int) events.IdempotencyKey {
	return hashIdempotencyKey(struct {
		V          int             `json:"v"`
		LedgerID   events.LedgerID `json:"ledger_id"`
		Tenant     events.Tenant   `json:"tenant"`
		RunID      events.RunID    `json:"run_id"`
		CausalID   events.CausalID `json:"causal_id"`
		KeyChanges int             `json:"key_changes,omitzero"`
	}{2, s.head.LedgerID, tenant, run, first, changes})
}

// stepKeys returns every idempotency key that the step of an attempt with the key `own` can have. The
// missing history of a gap may have sent any of them.
func (s *State) stepKeys(own events.IdempotencyKey, tenant events.Tenant, run events.RunID, first events.CausalID) []string {
	keys := []string{string(own)}
	if s.Format() < 6 {
		return keys
	}
	for changes := range events.MaxStepKeys {
		if key := s.stepKey(tenant, run, first, changes); key != own {
			keys = append(keys, string(key))
		}
	}
	return keys
}

func (s *State) stepKeysOf(e *Effect) []string {
	return s.stepKeys(e.Prepared.Binding.IdempotencyKey, e.Tenant, e.Prepared.Context.RunID, e.FirstCausalID())
}

func hashIdempotencyKey(body any) events.IdempotencyKey {
	return events.IdempotencyKey("ek_" + string(events.DigestOf(body)))
}
