package wire

import "github.com/effectd/effectd/events"

// ResponseRequest reads an effect's stored response. The effect is identified in the same way as in
// a [GetRequest].
type ResponseRequest struct {
	EffectID       events.EffectID `json:"effect_id,omitzero"`
	RunID          events.RunID    `json:"run_id,omitzero"`
	CausalID       events.CausalID `json:"causal_id,omitzero"`
	IntentSHA256   events.Digest   `json:"intent_sha256,omitzero"`
	IdempotencyKey string          `json:"idempotency_key,omitzero"`
	MinPosition    string          `json:"min_position,omitzero"`
}

// GetRequest returns a [GetRequest] for the effect that r identifies.
func (r ResponseRequest) GetRequest() GetRequest {
	return GetRequest{EffectID: r.EffectID, RunID: r.RunID, CausalID: r.CausalID,
		IntentSHA256: r.IntentSHA256, IdempotencyKey: r.IdempotencyKey, MinPosition: r.MinPosition}
}

func (r *ResponseRequest) check() *Error {
	get := r.GetRequest()
	return get.check()
}

// Response is the reply to effect.response: the service's response, with secrets scrubbed.
type Response struct {
	EffectID events.EffectID   `json:"effect_id"`
	Status   int64             `json:"status"`
	Headers  map[string]string `json:"headers"`
	Body     string            `json:"body"`
	// Encoding is "base64" if Body is base64-encoded because the original body is not valid UTF-8.
	Encoding  string `json:"encoding,omitzero"`
	Truncated bool   `json:"truncated"`
}
