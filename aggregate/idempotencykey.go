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
	return hashIdempotencyKey(struct {
		V        int             `json:"v"`
		LedgerID events.LedgerID `json:"ledger_id"`
		Tenant   events.Tenant   `json:"tenant"`
		RunID    events.RunID    `json:"run_id"`
		CausalID events.CausalID `json:"causal_id"`
	}{2, s.head.LedgerID, c.Tenant, c.RunID, c.CausalID})
}

func hashIdempotencyKey(body any) events.IdempotencyKey {
	return events.IdempotencyKey("ek_" + string(events.DigestOf(body)))
}
