package wire

import "github.com/effectd/effectd/events"

// A Mismatch describes how a request differs from the latest attempt of its step.
type Mismatch struct {
	// Members lists the members of the request that are known to differ, such as "payload" or "task_id".
	Members []string `json:"members,omitempty"`
	// Superseded is set if an earlier attempt had the request's payload, and has been replaced.
	Superseded    bool            `json:"superseded,omitzero"`
	LatestAttempt events.EffectID `json:"latest_attempt"`
	// Advice and Replaceable are those of the latest attempt.
	Advice      Advice `json:"advice"`
	Replaceable bool   `json:"replaceable,omitzero"`
	// Stopped is set if a correction has stopped the latest attempt's request, which only a replacement continues.
	Stopped bool `json:"stopped,omitzero"`
	// Reverts is set with Superseded if the request has `replaces`, and the request that it names was not
	// replaced with its payload. It is then a correction back to that payload, and not a late copy.
	Reverts bool `json:"reverts,omitzero"`
	// Withdrawn is set with Superseded if the request is a correction that was withdrawn.
	Withdrawn bool `json:"withdrawn,omitzero"`
	// KeysUsedUp is set if a call cannot be replaced, because its step has no idempotency key left.
	KeysUsedUp bool `json:"keys_used_up,omitzero"`
}

// An OtherRequest is another request for the same work as a pending effect.
type OtherRequest struct {
	EffectID  events.EffectID  `json:"effect_id"`
	Principal events.Principal `json:"principal"`
	// Newer is set if it was requested after the pending effect.
	Newer bool `json:"newer,omitzero"`
	// Collected is set if it has been garbage-collected, so the changes are not known.
	Collected bool `json:"collected,omitzero"`
	// Hidden is set if the approver may not see its values, so the changes have no Other.
	Hidden bool `json:"hidden,omitzero"`
	// Changes lists the exposed fields that differ, ordered by name.
	Changes []FieldChange `json:"changes,omitempty"`
	// MaxCost is absent if Collected or Hidden is set.
	MaxCost events.Amounts `json:"max_cost,omitempty"`
}

// A FieldChange has the values of one exposed field in the pending effect and in the other request. A
// value is absent if that request lacks the field.
type FieldChange struct {
	Field string     `json:"field"`
	Value events.Raw `json:"value,omitzero"`
	Other events.Raw `json:"other,omitzero"`
}
