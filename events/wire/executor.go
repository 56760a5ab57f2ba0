package wire

import "github.com/effectd/effectd/events"

// An ExecRequest instructs an executor to perform one effect once (SPEC 13).
type ExecRequest struct {
	V              int                   `json:"v"`
	EffectID       events.EffectID       `json:"effect_id"` // must be echoed in the reply
	IdempotencyKey events.IdempotencyKey `json:"idempotency_key"`
	// Deadline is when the ledger stops waiting for the reply. The executor must not start work
	// after this time.
	Deadline events.Instant `json:"deadline"`
	Payload  events.Raw     `json:"payload"`
	Context  events.Context `json:"context"`
	Binding  events.Binding `json:"binding"`
	// Claim is a per-request secret that allows its holder to send an [AuthorityRequest]. It is
	// absent when the effect is resubmitted.
	Claim string `json:"claim,omitzero"`
}

// An AuthorityRequest checks whether the effect that an executor is performing is still authorized.
// If the claim secret is wrong, the ledger replies that there is no such effect.
type AuthorityRequest struct {
	EffectID events.EffectID `json:"effect_id"`
	Claim    string          `json:"claim"`
}

func (r *AuthorityRequest) check() *Error {
	return firstError(CheckID("effect_id", r.EffectID), CheckID("claim", r.Claim))
}

// Authority reports whether a sent effect is still authorized as of Position. The reply is only
// advisory, and the executor decides whether to continue.
type Authority struct {
	EffectID events.EffectID `json:"effect_id"`
	// Stands is true if the claim, the task and the run are open, and nothing else has revoked the
	// effect's authority.
	Stands bool          `json:"stands"`
	Reason events.Reason `json:"reason,omitzero"` // why Stands is false
	// Claim is true if the ledger is still waiting for the result. The ledger waits until Deadline.
	Claim bool `json:"claim"`
	Task  bool `json:"task"` // the task and all its ancestors are open
	Run   bool `json:"run"`  // the run is neither canceled nor finished
	// Deadline is the claim's deadline. If the [ExecRequest] has an earlier deadline, the earlier
	// deadline applies.
	Deadline events.Instant  `json:"deadline"`
	Position events.Position `json:"position"`
}

// An ExecReply is an executor's reply. The contract's rules see the whole reply as response.json,
// and Status as response.status.
type ExecReply struct {
	EffectID events.EffectID `json:"effect_id"`
	Status   int64           `json:"status"`
	Result   events.Raw      `json:"result,omitzero"`
}
