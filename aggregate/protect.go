package aggregate

import (
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Sealing is what the rules are told of a protected payload, which it sees but does
// not keep (SPEC 14). It asks for it, with [Decision.Seal], in two steps: first for
// the digests, then, when all else allows the effect, for the durable copy.
type Sealing struct {
	PayloadSHA256 events.Digest // salted: nobody can try payloads against the log
	RequestSHA256 events.Digest // of the request with that digest
	// Former are what RequestSHA256 would have been under the keys before: the request may be a
	// repeated one.
	Former []events.Digest
	// FormerPayloads are the values of PayloadSHA256 under the former keys.
	FormerPayloads []events.Digest
	Stored         bool // the sealed payload is durable where [wire.PayloadSubject] says
}

// keep is what a prepared event holds of its payload: all, or, if it is protected,
// a salted digest, the reference and what the owner exposes.
func (c Prepare) keep(contract *operation.Contract) *events.Prepared {
	if contract.Payload != operation.PayloadProtected {
		return &events.Prepared{Binding: events.Binding{PayloadSHA256: events.DigestBytes(c.Request.Payload)},
			RequestSHA256: c.RequestSHA256, Payload: c.Request.Payload}
	}
	return &events.Prepared{Binding: events.Binding{PayloadSHA256: c.Sealing.PayloadSHA256},
		RequestSHA256: c.Sealing.RequestSHA256, PayloadRef: wire.PayloadSubject(c.Tenant, c.Sealing.PayloadSHA256),
		Exposed: events.CanonicalOf(contract.Exposed(c.Payload))}
}

// PlainPayload is the payload that the log holds; an error if it does not hold it.
func (e *Effect) PlainPayload() (operation.Payload, error) {
	if e.Prepared.PayloadRef != "" {
		return operation.Payload{}, errors.New("the payload is protected, and not in the log")
	}
	payload, err := operation.ParsePayload(e.Prepared.Payload)
	if err != nil {
		return payload, errors.New("the payload does not parse")
	}
	return e.WithReferences(payload), nil
}

// WithReferences returns the effect's payload together with the reference values of its binding.
func (e *Effect) WithReferences(payload operation.Payload) operation.Payload {
	if references := e.Prepared.Binding.References; len(references) > 0 {
		return payload.WithReferences(references)
	}
	return payload
}

// Protects reports whether any version of an operation has protected payloads; without
// a name, whether any operation has.
func (s *State) Protects(name events.OperationName) bool {
	versions := s.rules.versions[name]
	if name == "" {
		versions = s.Operations()
	}
	return slices.ContainsFunc(versions, func(o *Operation) bool { return o.Contract.Payload == operation.PayloadProtected })
}
