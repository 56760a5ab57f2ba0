package aggregate

import (
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Sealing describes a protected payload, which the ledger evaluates but does not write to the log
// (specification section 14).
//
// [State.Decide] sets [Decision.Seal] to ask its caller to seal the payload, and does so in two
// steps. In the first step, the caller computes the digests. In the second step, which happens only
// after the effect has passed all other checks, the caller stores the payload durably.
type Sealing struct {
	PayloadSHA256 events.Digest // salted, so that payloads cannot be guessed from the log
	RequestSHA256 events.Digest // digest of the request, computed with PayloadSHA256
	// Former contains RequestSHA256 as computed with each previous key. These digests identify a
	// repeated request after a key rotation.
	Former []events.Digest
	// FormerPayloads contains PayloadSHA256 as computed with each previous key.
	FormerPayloads []events.Digest
	// Keys lists the public keys with which the digests were computed.
	Keys []string
	// true once the sealed payload is durably stored under [wire.PayloadSubject]
	Stored bool
}

// lacksKey reports whether the digests were computed without one of the payload keys that the log
// mentions. They then cannot show that a request differs from an earlier one.
func (s Sealing) lacksKey(logged []events.KeyChanged) bool {
	lacks := func(key string) bool { return key != "" && !slices.Contains(s.Keys, key) }
	return len(s.Keys) > 0 && slices.ContainsFunc(logged, func(c events.KeyChanged) bool {
		return c.Key == events.KeyOfPayloads && (lacks(c.PublicKey) || lacks(c.Former))
	})
}

// payloadFields returns a prepared event with only its payload fields set. A plain payload is
// stored whole. For a protected payload, the event has a salted digest, a reference and the exposed
// fields.
func (c Prepare) payloadFields(contract *operation.Contract) *events.Prepared {
	if contract.Payload != operation.PayloadProtected {
		return &events.Prepared{Binding: events.Binding{PayloadSHA256: events.DigestBytes(c.Request.Payload)},
			RequestSHA256: c.RequestSHA256, Payload: c.Request.Payload}
	}
	return &events.Prepared{Binding: events.Binding{PayloadSHA256: c.Sealing.PayloadSHA256},
		RequestSHA256: c.Sealing.RequestSHA256, PayloadRef: wire.PayloadSubject(c.Tenant, c.Sealing.PayloadSHA256),
		Exposed: events.CanonicalOf(contract.Exposed(c.Payload))}
}

// PlainPayload returns the payload stored in the log. It fails if the payload is protected.
func (e *Effect) PlainPayload() (operation.Payload, error) {
	if e.Prepared.PayloadRef != "" {
		return operation.Payload{}, errors.New("the payload is protected and is not stored in the log")
	}
	payload, err := operation.ParsePayload(e.Prepared.Payload)
	if err != nil {
		return payload, errors.New("cannot parse the payload")
	}
	return e.WithReferences(payload), nil
}

// WithReferences returns the given payload combined with the values that the effect's binding has
// recorded from the effects it refers to.
func (e *Effect) WithReferences(payload operation.Payload) operation.Payload {
	if references := e.Prepared.Binding.References; len(references) > 0 {
		return payload.WithReferences(references)
	}
	return payload
}

// Protects reports whether any version of an operation has protected payloads. If name is empty, it
// checks all operations.
func (s *State) Protects(name events.OperationName) bool {
	versions := s.rules.versions[name]
	if name == "" {
		versions = s.Operations()
	}
	return slices.ContainsFunc(versions, func(o *Operation) bool { return o.Contract.Payload == operation.PayloadProtected })
}
