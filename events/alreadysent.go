package events

// AlreadySent records the owner's statement that the service of the event's operation has performed
// actions that may be missing from the log. No effect with one of these keys is sent.
type AlreadySent struct {
	BusinessKeys []string `json:"business_keys,omitempty"` // normalized
	// IdempotencyKeys are in any form of `idempotency.format`, without its prefix and suffix.
	IdempotencyKeys []string `json:"idempotency_keys,omitempty"`
	// Removed is set if the owner withdraws an earlier statement about these keys.
	Removed bool `json:"removed,omitzero"`
	// Tenant is the tenant of the business keys. If it is empty, they apply in every tenant.
	// With a tenant, IdempotencyKeys has the key of the request that revealed the business key, if any.
	Tenant Tenant `json:"tenant,omitzero"`
	// Until is the time at which the business keys lapse. It is zero if they never do.
	Until Instant `json:"until,omitzero"`
}

// Type implements [Data].
func (AlreadySent) Type() Type { return TypeAlreadySent }

func (AlreadySent) isData() {}

// FromGap marks an effect that stands for a send which the log lacks, because its idempotency key is recorded
// as already sent. Such an effect becomes unknown in the entry that prepares it, and is never sent.
type FromGap struct {
	// KeyChanges tells which of its step's idempotency keys the effect has, as in [Retry].
	KeyChanges int `json:"key_changes,omitzero"`
	// Since is the start of the gap, and so the earliest time of the send.
	Since Instant `json:"since"`
}

// A SentList records that an operation was allowed together with a list of the keys that were already sent.
type SentList struct {
	HasBusinessKeys bool          `json:"has_business_keys,omitzero"`
	Operation       OperationName `json:"operation"`
}

// KeyReported records a webhook for an idempotency key that is recorded as already sent, and that no effect
// can have sent. Only an operator can settle an effect that gets the key later. Added in log format 9.
type KeyReported struct {
	Fingerprint    Digest `json:"fingerprint"`     // as in [EvidenceUnapplied]
	IdempotencyKey string `json:"idempotency_key"` // as in [AlreadySent]
	// Outcome is that of the first rule that can match the webhook, apart from the rules for a success.
	Outcome Outcome `json:"outcome"`
}

// KeysDismissed records that an operator of the event's tenant has given up an item of attention about the
// keys of the event's operation that were already sent. Added in log format 9.
type KeysDismissed struct {
	Cause   string  `json:"cause"` // the item's cause
	Reason  string  `json:"reason"`
	Through Instant `json:"through"` // the time of the newest list or webhook that is covered
}

// Type implements [Data].
func (KeyReported) Type() Type { return TypeKeyReported }

// Type implements [Data].
func (KeysDismissed) Type() Type { return TypeKeysDismissed }

func (KeyReported) isData()   {}
func (KeysDismissed) isData() {}
