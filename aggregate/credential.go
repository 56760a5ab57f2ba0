package aggregate

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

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
// and if so sets [Decision.Credential]. Permits in log format 1 never need one.
func (t *draft) requestCredential(given Credential, contract *operation.Contract) bool {
	bindsSend := t.s.Format() >= formatWithBoundSecrets && contract.ShowsSecrets()
	bindsQuery := t.s.Format() >= formatWithBoundQuerySecrets && contract.HasQuerySecrets()
	isNeeded := bindsSend || bindsQuery
	if !isNeeded || given.By == contract.Digest {
		return false
	}
	t.d.Credential = contract
	return true
}

// boundCredential returns the fingerprints to record in a permit. Those that the contract or the
// log format does not have are empty.
func (t *draft) boundCredential(given Credential, contract *operation.Contract) (bound Credential) {
	if given.By != contract.Digest {
		return bound
	}
	given = t.s.expectedCredential(given, contract)
	if t.s.Format() >= formatWithBoundSecrets && contract.ShowsSecrets() {
		bound.SHA256 = given.SHA256
	}
	if t.s.Format() >= formatWithBoundQuerySecrets && contract.HasQuerySecrets() {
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
func (t *draft) endForCredential(e *Effect) *Effect {
	return t.terminateEffectWithDetail(e, events.SystemActor, events.ReasonCredentialChanged, "one of the operation's secrets changed "+
		"after the permit was issued; a retry of the step gets a permit for the new secret")
}
