package aggregate

import (
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Secrets and protected payloads
//
// Two kinds of data must stay out of the log although decisions depend on them: an operation's
// secrets, and the hidden fields of a protected payload. The log has digests in their place. A
// decision cannot read or store either, so it asks its caller through [Decision.Credential] or
// [Decision.Seal], and is then made again.
//
// For example, a payout is permitted while the node has the API key of a test account. Someone
// installs the live account's key before the payout is claimed. The claim's fingerprint differs
// from the permit's, so the effect ends as credential_changed, and is not sent.
//
// A [Credential] is such a keyed fingerprint of secrets. To seal a payload is to encrypt it and
// store it outside the log. Its event then has only a salted digest, a reference and the exposed
// fields; see [Sealing]. The chapter has no invariant of its own, but the ledger's retries keep the
// secrets of the previous attempt (A27).
//
// The chapter has no other file. result.go removes secrets from evidence. See "Permits" in
// specification section 11, and "Protected payloads" in section 14.
//
// Replay: Apply reaches only [State.trackCredential]. The rest decides new commands, or serves the
// code that sends an effect. aggregate/audit rechecks a permit's fingerprint in its permit.go and
// admit.go, and a payload's reference in its prepare.go, which need the same change. It cannot
// check the secrets or the hidden fields themselves.

// DeclaresSecret reports whether any registered operation declares a secret with the given name.
func (s *State) DeclaresSecret(name string) bool {
	return slices.ContainsFunc(s.Operations(), func(o *Operation) bool { return slices.Contains(o.Contract.Secrets, name) })
}

// RenewsSecret reports whether any registered operation lets another program renew the named
// secret.
func (s *State) RenewsSecret(name string) bool {
	return slices.ContainsFunc(s.Operations(), func(o *Operation) bool { return o.Contract.RenewsSecret(name) })
}

// Credential is a keyed fingerprint of the secrets that are sent to the service. It never contains
// the secrets themselves. The permit records the fingerprint, so that an effect that was permitted
// for one account cannot be sent with another account's token.
//
// Once an effect has passed all other checks, [State.Decide] asks its caller for the fingerprint by
// setting [Decision.Credential].
type Credential struct {
	By     events.Digest // digest of the contract that lists the secrets
	SHA256 events.Digest // empty if this node has no fingerprint key
	// QuerySHA256 covers the secrets that only the query uses. It does not affect the send.
	QuerySHA256 events.Digest
	// Missing names a secret that is not available, if any. IsIncomplete is set if SHA256 lacks a value.
	Missing      string
	IsIncomplete bool
}

// requestCredential reports whether the permit needs a credential that the command did not supply,
// and if so sets [Decision.Credential].
func (tx *draft) requestCredential(given Credential, contract *operation.Contract) bool {
	isNeeded := contract.ShowsSecrets() || contract.HasQuerySecrets()
	if !isNeeded || given.By == contract.Digest {
		return false
	}
	tx.d.Credential = contract
	return true
}

// boundCredential returns the fingerprints to record in a permit. Those that the contract
// does not have are empty.
func (tx *draft) boundCredential(given Credential, contract *operation.Contract) (bound Credential) {
	if given.By != contract.Digest {
		return bound
	}
	given = tx.s.expectedCredential(given, contract)
	if contract.ShowsSecrets() {
		bound.SHA256 = given.SHA256
	}
	if contract.HasQuerySecrets() {
		bound.QuerySHA256 = given.QuerySHA256
	}
	return bound
}

// hasDifferentCredential reports whether the claim's credential differs from the credential
// recorded in the permit.
func (e *Effect) hasDifferentCredential(claimed events.Digest) bool {
	return e.Permit.CredentialSHA256 != "" && e.Permit.CredentialSHA256 != claimed
}

// endForCredential ends an admitted effect whose permit is bound to other secrets than the current ones.
func (tx *draft) endForCredential(e *Effect) *Effect {
	return tx.terminateEffectWithDetail(e, events.SystemActor, events.ReasonCredentialChanged, "one of the operation's secrets changed "+
		"after the permit was issued; a retry of the step gets a permit for the new secret")
}

// A LastCredential has the fingerprints of the latest permit that a user's command bound to secrets.
type LastCredential struct {
	Version     int64         `json:"version"`
	SHA256      events.Digest `json:"sha256,omitzero"`
	QuerySHA256 events.Digest `json:"query_sha256,omitzero"`
}

// trackCredential updates [Head.Credentials] with e's new permit.
func (s *State) trackCredential(e *Effect) {
	op, name := s.contract(&e.Prepared.Binding), string(e.Operation())
	if s.Format() < formatWithLastCredentials || op == nil || e.retriedBy() == events.SystemActor || !s.PacingOf(op.Contract).WaitsForService {
		return
	}
	last := LastCredential{op.Contract.Version, e.Permit.CredentialSHA256, e.Permit.QueryCredentialSHA256}
	isBound := last.SHA256 != "" || last.QuerySHA256 != ""
	if isBound && s.head.Credentials[name] != last {
		s.head.Credentials = withEntry(s.head.Credentials, name, last)
	}
}

// expectedCredential returns what a permit is bound to. The fingerprint of a missing secret would match
// no value that comes back. So an effect that can wait is bound to the secrets of the operation's latest
// permit or, if there never was an account to keep to, to those of its step's first send.
func (s *State) expectedCredential(given Credential, c *operation.Contract) Credential {
	if given.Missing == "" || !s.PacingOf(c).WaitsForService {
		return given
	}
	last := s.head.Credentials[string(c.Name)]
	if op := s.Operation(c.Name, last.Version); op == nil || !c.BindsSameSecrets(op.Contract) {
		last = LastCredential{}
	}
	if given.IsIncomplete {
		given.SHA256 = last.SHA256
	}
	if last.QuerySHA256 != "" && given.SHA256 == last.SHA256 {
		given.QuerySHA256 = last.QuerySHA256
	}
	return given
}

// CurrentCredential reads a contract's secrets once, and returns their fingerprints.
func CurrentCredential(c *operation.Contract, key []byte, secret func(name string) (string, bool)) Credential {
	held, current := operation.Held{}, Credential{By: c.Digest}
	for _, name := range c.OutgoingSecrets() {
		if value, ok := secret(name); ok {
			held[name] = value
		} else {
			current.Missing = name
		}
	}
	current.SHA256, current.QuerySHA256 = c.Fingerprint(key, held.Value), c.QueryFingerprint(key, held.Value)
	if current.Missing != "" {
		current.IsIncomplete = current.SHA256 != c.Fingerprint(key, func(name string) (string, bool) { return held[name], true })
	}
	return current
}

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
	// Calls has the digest of a guarded call's arguments under each key, with the current key first.
	Calls []events.Digest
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

// Sealed encrypts Evidence.Result and moves it into Evidence.ResultSealed if the contract has a
// protected payload. If seal is nil, the value is dropped instead.
func (r Result) Sealed(c *operation.Contract, seal func(events.Raw) string) Result {
	if c.Payload != operation.PayloadProtected || len(r.Evidence.Result) == 0 {
		return r
	}
	if seal != nil {
		r.Evidence.ResultSealed = seal(r.Evidence.Result)
	}
	r.Evidence.Result = nil
	return r
}
