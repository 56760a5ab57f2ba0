package aggregate

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// A LastCredential has the fingerprints of the latest permit that a user's command bound to secrets.
type LastCredential struct {
	Version     int64         `json:"version"`
	SHA256      events.Digest `json:"sha256,omitzero"`
	QuerySHA256 events.Digest `json:"query_sha256,omitzero"`
}

// trackCredential updates [Head.Credentials] with e's new permit.
func (s *State) trackCredential(e *Effect) {
	op, name := s.contract(&e.Prepared.Binding), string(e.Operation())
	if s.Format() < 6 || op == nil || e.retriedBy() == events.SystemActor || !s.PacingOf(op.Contract).WaitsForService {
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
	if given.Missing == "" || s.Format() < 6 || !s.PacingOf(c).WaitsForService {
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
