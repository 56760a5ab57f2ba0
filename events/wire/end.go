package wire

import "github.com/effectd/effectd/events"

// An End is a foreseeable time at which something stops work, such as the expiry of a token.
type End struct {
	// Kind is task, user, token, certificate, certificate_chain, client_certificate, nats_certificate,
	// nats_jwt, log_space, payload_space, disk_space, archive_space or resubmission.
	Kind string `json:"kind"`
	// Name identifies the task, user, token, secret, file or operation.
	Name string `json:"name,omitzero"`
	// Tenant is set if the end concerns only that tenant.
	Tenant events.Tenant  `json:"tenant,omitzero"`
	At     events.Instant `json:"at"`
	// WarnsFrom is when the warning begins. It is absent if none is planned, as for an unused token.
	WarnsFrom events.Instant `json:"warns_from,omitzero"`
	// Estimated is set if the time is extrapolated from recent growth.
	Estimated bool   `json:"estimated,omitzero"`
	Message   string `json:"message"`
}
