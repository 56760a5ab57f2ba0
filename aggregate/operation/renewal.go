package operation

import (
	"regexp"
	"slices"
	"strconv"
)

var credentialIdentityPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:/@+=-]{0,127}$`)

// parseRenewal parses `credential_identity`. The caller must have parsed all requests already.
func (c *compiler) parseRenewal(out *Contract, n *node) {
	out.exchangesToken = slices.ContainsFunc(out.requests(), func(r *request) bool { return r.exchangedSecret != "" })
	out.CredentialIdentity = c.parseStringValue(n)
	switch {
	case out.CredentialIdentity == "":
	case !credentialIdentityPattern.MatchString(out.CredentialIdentity):
		c.errorf(n, "must be a literal name for the account, such as payments-prod, with at most 128 letters, digits and characters from ._:/@+=-")
	case len(out.Secrets) == 0:
		c.errorf(n, "describes the operation's secrets, but \"secrets\" lists none; list their names in \"secrets\", or remove this key if the operation has none")
	}
}

// RenewsSecret reports whether the contract lets another program replace the named secret's value
// at any time, because permits do not bind that value.
func (c *Contract) RenewsSecret(name string) bool {
	if c.CredentialIdentity != "" {
		return slices.Contains(c.Secrets, name)
	}
	return c.exchangesToken && !c.bindsValue(name) &&
		slices.ContainsFunc(c.requests(), func(r *request) bool { return r.exchangedSecret == name })
}

// bindsValue reports whether a permit binds the named secret's value (invariant O14).
func (c *Contract) bindsValue(name string) bool {
	if c.CredentialIdentity != "" || !slices.Contains(c.sentSecrets(), name) {
		return false
	}
	isInArguments := c.MCP != nil && c.MCP.arguments != nil && slices.Contains(c.MCP.arguments.secrets, name)
	return c.send == nil || c.send.exchangedSecret != name || isInArguments
}

// MaxFormerSecrets is the number of replaced values of a renewed secret that are still scrubbed.
const MaxFormerSecrets = 32

// FormerSecret returns the name under which [Input.Secret] may supply a value that the named secret
// had earlier, counting from 0. Such a value is scrubbed from responses, and is never sent. No
// declared secret can have this name.
func FormerSecret(name string, i int) string { return name + "/" + strconv.Itoa(i) }

// formerValues returns the earlier values of a renewed secret.
func (c *Contract) formerValues(name string, secret func(name string) (string, bool)) (values []string) {
	if !c.RenewsSecret(name) {
		return nil
	}
	for i := range MaxFormerSecrets {
		value, ok := secret(FormerSecret(name, i))
		if !ok {
			break
		}
		values = append(values, value)
	}
	return values
}
