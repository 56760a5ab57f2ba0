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
}

// requestCredential reports whether the permit needs a credential that the command did not supply,
// and if so sets [Decision.Credential]. Permits in log format 1 never need one.
func (t *draft) requestCredential(given Credential, contract *operation.Contract) bool {
	if t.s.Format() < 2 || !contract.ShowsSecrets() || given.By == contract.Digest {
		return false
	}
	t.d.Credential = contract
	return true
}

// boundCredential returns the credential fingerprint to record in a permit, or "" if there is none.
func (t *draft) boundCredential(given Credential, contract *operation.Contract) events.Digest {
	if t.s.Format() < 2 || given.By != contract.Digest {
		return ""
	}
	return given.SHA256
}

// hasDifferentCredential reports whether the claim's credential differs from the credential
// recorded in the permit.
func (e *Effect) hasDifferentCredential(claimed events.Digest) bool {
	return e.Permit.CredentialSHA256 != "" && e.Permit.CredentialSHA256 != claimed
}
