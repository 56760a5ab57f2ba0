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
