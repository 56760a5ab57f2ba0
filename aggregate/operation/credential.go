package operation

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
)

// ShowsSecrets reports whether sending an effect passes any secrets to the service.
func (c *Contract) ShowsSecrets() bool { return len(c.sentSecrets()) > 0 }

// SentSecrets returns the names of those secrets.
func (c *Contract) SentSecrets() []string { return slices.Clone(c.sentSecrets()) }

// sentSecrets returns the names of the secrets that are used to send an effect. The credential
// fingerprint in a permit is computed from exactly these secrets.
func (c *Contract) sentSecrets() []string {
	switch {
	case c.send != nil:
		return c.send.secrets
	case c.MCP != nil:
		return c.MCP.secretNames(c.Secrets)
	case c.Exec != nil && c.Exec.SecretsInEnv:
		return c.Secrets
	default:
		return nil
	}
}

// ExecEnv returns the secrets to pass to an `exec` adapter's program, as environment variables of
// the form NAME=value. The result is empty unless the contract sets `secrets_in: env`. Any error
// that ExecEnv returns wraps [ErrUnsendable].
func (c *Contract) ExecEnv(secret func(name string) (string, bool)) (env []string, err error) {
	if c.Exec == nil {
		return nil, nil
	}
	return buildSecretEnv(c.sentSecrets(), secret)
}

func buildSecretEnv(names []string, secret func(name string) (string, bool)) (env []string, err error) {
	for _, name := range names {
		value, ok := secret(name)
		if !ok {
			return nil, fmt.Errorf("%w: %s", ErrSecretMissing, name)
		}
		if strings.Contains(value, "\x00") {
			return nil, fmt.Errorf("%w: secret %s contains a NUL byte, which is not allowed in an environment variable", ErrUnsendable, name)
		}
		env = append(env, name+"="+value)
	}
	return env, nil
}

// AsksWithSecrets reports whether the reconciliation query passes any secret to the service.
func (c *Contract) AsksWithSecrets() bool {
	return c.Reconcile != nil && c.Reconcile.query != nil && len(c.Reconcile.query.secrets) > 0
}

// AsksWithSentSecrets reports whether the query's account depends on the value of a secret that
// [Contract.Fingerprint] covers.
func (c *Contract) AsksWithSentSecrets() bool {
	return c.AsksWithSecrets() && slices.ContainsFunc(c.Reconcile.query.secrets, c.bindsValue)
}

// HasQuerySecrets reports whether the query's account depends on the value of a secret that
// [Contract.Fingerprint] does not cover.
func (c *Contract) HasQuerySecrets() bool { return len(c.querySecrets()) > 0 }

// querySecrets returns the names of those secrets. An identity or a role fixes the account, whatever
// the values are.
func (c *Contract) querySecrets() (names []string) {
	if !c.AsksWithSecrets() || c.CredentialIdentity != "" {
		return nil
	}
	for _, name := range c.Reconcile.query.secrets {
		if !c.bindsValue(name) && name != c.Reconcile.query.exchangedSecret {
			names = append(names, name)
		}
	}
	return names
}

// QueryFingerprint is like [Contract.Fingerprint], for the secrets that only the query uses.
func (c *Contract) QueryFingerprint(key []byte, secret func(name string) (string, bool)) events.Digest {
	names := c.querySecrets()
	if len(names) == 0 || len(key) == 0 {
		return ""
	}
	return computeMAC(key, map[string]any{"v": int64(2), "query_secrets": lookupValues(names, secret)})
}

// Fingerprint returns an HMAC of the secrets that are used to send an effect. It returns "" if no
// secrets are used or if `key` is empty. The HMAC covers [Contract.CredentialIdentity] instead of
// the secrets' values, and a role instead of the web identity token that is exchanged for it.
//
// Anyone who has the key can use the fingerprint to check whether the secrets have changed, but
// without the key, the fingerprint cannot be used to brute-force them. A missing secret and an
// empty secret produce different fingerprints.
func (c *Contract) Fingerprint(key []byte, secret func(name string) (string, bool)) events.Digest {
	if !c.ShowsSecrets() || len(key) == 0 {
		return ""
	}
	names := slices.DeleteFunc(slices.Clone(c.sentSecrets()), func(name string) bool { return !c.bindsValue(name) })
	bound := map[string]any{"v": int64(2), "secrets": lookupValues(names, secret)}
	if c.CredentialIdentity != "" {
		bound["identity"] = c.CredentialIdentity
	}
	if c.send != nil && c.send.exchangedSecret != "" {
		bound["role"] = c.send.transport.Auth.RoleARN
	}
	return computeMAC(key, bound)
}

// BindsSameSecrets reports whether the same secrets give both contracts the same [Contract.Fingerprint].
func (c *Contract) BindsSameSecrets(other *Contract) bool {
	key, none := []byte("any key"), Held{}
	return c.Fingerprint(key, none.Value) == other.Fingerprint(key, none.Value)
}

// lookupValues maps each name to its secret's value, or to nil if the secret is missing.
func lookupValues(names []string, secret func(name string) (string, bool)) map[string]any {
	values := map[string]any{}
	for _, name := range names {
		values[name] = nil
		if v, ok := secret(name); ok {
			values[name] = v
		}
	}
	return values
}

func computeMAC(key []byte, bound map[string]any) events.Digest {
	mac := hmac.New(sha256.New, key)
	mac.Write(events.CanonicalOf(bound))
	return events.Digest(hex.EncodeToString(mac.Sum(nil)))
}

// Credential returns the legacy credential digest, which claims store in log format 1 instead of a
// [Contract.Fingerprint]. Unlike a fingerprint, this digest does not use a key, covers all declared
// secrets, and treats a missing secret as empty.
func (c *Contract) Credential(secret func(name string) (string, bool)) events.Digest {
	if len(c.Secrets) == 0 {
		return ""
	}
	values := map[string]string{}
	for _, name := range c.Secrets {
		values[name], _ = secret(name)
	}
	return events.DigestOf(struct {
		V       int               `json:"v"`
		Secrets map[string]string `json:"secrets"`
	}{events.Format, values})
}

// Held is a snapshot of a contract's secrets. The secrets are read only once, so that the values
// sent in a request are the same values that were checked against the fingerprint.
type Held map[string]string

// Hold returns a snapshot of the declared secrets. It omits secrets that have no value, and
// includes the former values of renewed secrets (see [FormerSecret]).
func (c *Contract) Hold(secret func(name string) (string, bool)) Held {
	out := c.readSecrets(secret)
	if c.CredentialIdentity != "" && len(c.Secrets) > 1 {
		// Secrets that belong together, such as a certificate and its key, may have been renewed
		// between two reads.
		for range maxRereads {
			before := out
			out = c.readSecrets(secret)
			if maps.Equal(out, before) {
				break
			}
		}
	}
	for _, name := range c.Secrets {
		for i, value := range c.formerValues(name, secret) {
			out[FormerSecret(name, i)] = value
		}
	}
	return out
}

const maxRereads = 3

func (c *Contract) readSecrets(secret func(name string) (string, bool)) Held {
	out := Held{}
	for _, name := range c.Secrets {
		if v, ok := secret(name); ok {
			out[name] = v
		}
	}
	return out
}

// Value returns the value of the named secret.
func (h Held) Value(name string) (string, bool) { v, ok := h[name]; return v, ok }

// Values returns all secret values, so that they can be scrubbed from a response.
func (h Held) Values() []string { return slices.Collect(maps.Values(h)) }
