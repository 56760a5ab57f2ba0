package wire

import "github.com/effectd/effectd/events"

// An ExecRequest instructs an executor to perform one effect once (specification section 13).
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
	// Claim is a secret that is unique to this request. The executor needs it in order to send an
	// [AuthorityRequest]. Claim is absent if the effect is being resubmitted.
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

// Authority is the reply to an [AuthorityRequest]. It reports whether an effect that has been sent
// is still authorized as of the log position in Position. The reply is only advisory, so it is up
// to the executor whether to continue.
type Authority struct {
	EffectID events.EffectID `json:"effect_id"`
	// Stands is true if the effect is still authorized, which means that its claim, task and run
	// are all still open and nothing else has revoked its authority.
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

// An ExecReply is an executor's reply to an [ExecRequest]. The rules in the operation's contract
// can access the whole reply as `response.json`, and its Status field as `response.status`.
type ExecReply struct {
	EffectID events.EffectID `json:"effect_id"`
	Status   int64           `json:"status"`
	Result   events.Raw      `json:"result,omitzero"`
	// Error explains a failure. It is stored in the kept response, outside the log.
	Error string `json:"error,omitzero"`
}
