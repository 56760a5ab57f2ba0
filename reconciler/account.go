package reconciler

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

const (
	secretsChanged = "the service has no record of the effect. However, the operation's secrets have changed since the " +
		"original request, so the query may have searched a different account. Restore the original secrets and " +
		"reconcile again, or settle the effect with evidence"
	secretsUnrecorded = "the service has no record of the effect. However, the log has no fingerprint of the query's secrets " +
		"for this effect, so the query may have searched a different account. Check the account, and settle the effect with evidence"
)

// findAccountDoubt returns the reason why a query with the given secrets may reach another account
// than the effect's, or "" if the log proves that they are the same secrets (invariant R12).
//
// The query's own secrets are compared with the permit rather than the claim, because the permit
// fixes the account of the send. By the time of the claim, they may belong to the next account.
func (r *Reconciler) findAccountDoubt(e *aggregate.Effect, c *operation.Contract, held operation.Held) string {
	if !c.AsksWithSecrets() || e.Claim != nil && e.Claim.CredentialSHA256 == c.Credential(held.Value) {
		return "" // the digest of log format 1 covers every secret
	}
	var sent, query events.Digest
	if e.Permit != nil { // without a claim, another copy of the ledger may have sent the effect
		sent, query = e.Permit.CredentialSHA256, e.Permit.QueryCredentialSHA256
	}
	if e.Claim != nil {
		sent = e.Claim.CredentialSHA256
	}
	key := r.cfg.CredentialKey
	switch {
	case query == "" && c.HasQuerySecrets():
		return secretsUnrecorded
	case sent == "" && e.Claim == nil:
		if c.AsksWithSentSecrets() {
			return secretsUnrecorded
		}
	case sent != c.Fingerprint(key, held.Value):
		return secretsChanged
	}
	if query != c.QueryFingerprint(key, held.Value) {
		return secretsChanged
	}
	return ""
}
