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

// ShowsSecrets reports whether a send shows the service a secret.
func (c *Contract) ShowsSecrets() bool { return len(c.sentSecrets()) > 0 }

// sentSecrets returns the names of the secrets that a send uses, which are the ones a permit binds.
func (c *Contract) sentSecrets() []string {
	switch {
	case c.send != nil:
		return c.send.secrets
	case c.Exec != nil && c.Exec.SecretsInEnv:
		return c.Secrets
	default:
		return nil
	}
}

// ExecEnv returns the NAME=value pairs that a program of kind exec receives. There are none without
// secrets_in: env. The error wraps [ErrUnsendable].
func (c *Contract) ExecEnv(secret func(name string) (string, bool)) (env []string, err error) {
	if c.Exec == nil {
		return nil, nil
	}
	for _, name := range c.sentSecrets() {
		value, ok := secret(name)
		if !ok {
			return nil, fmt.Errorf("%w: %s", ErrSecretMissing, name)
		}
		if strings.Contains(value, "\x00") {
			return nil, fmt.Errorf("%w: secret %s contains a NUL byte, which an environment variable cannot", ErrUnsendable, name)
		}
		env = append(env, name+"="+value)
	}
	return env, nil
}

// AsksWithSecrets reports whether the reconciling query shows the service a secret.
func (c *Contract) AsksWithSecrets() bool {
	return c.Reconcile != nil && c.Reconcile.query != nil && len(c.Reconcile.query.secrets) > 0
}

// Fingerprint names the secrets that a send shows the service, so that whoever has the
// key can compare them, and nobody else can try values against it. One that is missing
// differs from an empty one. It is empty if a send shows none, or without a key.
func (c *Contract) Fingerprint(key []byte, secret func(name string) (string, bool)) events.Digest {
	if !c.ShowsSecrets() || len(key) == 0 {
		return ""
	}
	values := map[string]any{}
	for _, name := range c.sentSecrets() {
		values[name] = nil
		if v, ok := secret(name); ok {
			values[name] = v
		}
	}
	mac := hmac.New(sha256.New, key)
	mac.Write(events.CanonicalOf(map[string]any{"v": int64(2), "secrets": values}))
	return events.Digest(hex.EncodeToString(mac.Sum(nil)))
}

// Credential is what claims of the first log format hold in place of
// [Contract.Fingerprint]: without a key, and of all secrets that the contract names. One
// that is not known counts as empty.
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

// Held is what the secrets of a contract were when they were read, once: what is
// compared is what is sent.
type Held map[string]string

// Hold reads the secrets that the contract names; what is missing is absent.
func (c *Contract) Hold(secret func(name string) (string, bool)) Held {
	out := Held{}
	for _, name := range c.Secrets {
		if v, ok := secret(name); ok {
			out[name] = v
		}
	}
	return out
}

// Value is one of them.
func (h Held) Value(name string) (string, bool) { v, ok := h[name]; return v, ok }

// Values are what the service may show again.
func (h Held) Values() []string { return slices.Collect(maps.Values(h)) }
