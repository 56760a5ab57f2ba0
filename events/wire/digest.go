package wire

import "github.com/effectd/effectd/events"

// Digest returns the request's digest (`request_sha256` in specification section 3), which the
// ledger uses to determine whether two requests are identical. The payload and precondition must be
// in canonical form, as they are after [Decode].
//
// Absent fields are hashed as null. An empty field must not be confused with an absent one, so
// Decode rejects an empty `expires_at` and a `version` of 0.
func (r *PrepareRequest) Digest() events.Digest { return r.DigestWith(events.DigestBytes(r.Payload)) }

// DigestWith is like [PrepareRequest.Digest], but uses the given salted payload digest.
func (r *PrepareRequest) DigestWith(payload events.Digest) events.Digest {
	body := struct {
		ExpiresAt     *string              `json:"expires_at"`
		ExpiresInMS   int64                `json:"expires_in_ms,omitzero"` // hashed only if present
		MaxCost       *events.Amounts      `json:"max_cost"`
		Operation     events.OperationName `json:"operation"`
		PayloadSHA256 events.Digest        `json:"payload_sha256"`
		Precondition  events.Raw           `json:"precondition"`
		Require       []events.Guarantee   `json:"require,omitempty"` // hashed only if present
		TaskID        events.TaskID        `json:"task_id"`
		V             int                  `json:"v"`
		Version       *int64               `json:"version"`
	}{
		Operation: r.Operation, PayloadSHA256: payload, Precondition: r.Precondition, Require: r.Require, ExpiresInMS: r.ExpiresInMS,
		TaskID: r.TaskID, V: events.Format,
	}
	if r.ExpiresAt != "" {
		body.ExpiresAt = &r.ExpiresAt
	}
	if r.MaxCost != nil {
		body.MaxCost = &r.MaxCost
	}
	if r.Version != 0 {
		body.Version = &r.Version
	}
	return events.DigestOf(&body)
}
