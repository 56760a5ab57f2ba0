package embedded

import (
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
)

// describeInvalidCertificate returns why one of a contract's client certificates cannot be used now, or "".
func (n *Node) describeInvalidCertificate(c *operation.Contract) string {
	for _, t := range c.ClientCertificates() {
		value, _ := n.secret(t.Cert)
		ca := readCA(n.secret, t, "")
		if err := dispatcher.CheckCertificateWithCA(t.Cert, value, ca, time.Now()); err != nil {
			return err.Error()
		}
	}
	return ""
}

// hideExpiredPrevious wraps a secret reader, so that an expired client certificate does not count as a previous
// value. The effects that are bound to it would otherwise wait for it, and their queries would fail, although it
// has been renewed.
func hideExpiredPrevious(read func(string) (string, bool), state func() *aggregate.State) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, ok := read(name)
		current := strings.TrimSuffix(strings.TrimSuffix(name, ".previous"), "_PREVIOUS")
		if !ok || current == name || state().DeclaresSecret(name) {
			return value, ok
		}
		uses := listCertificateUses(state(), current)
		isUsable := func(t operation.TLS) bool {
			ca := readCA(read, t, strings.TrimPrefix(name, current))
			return dispatcher.CheckCertificateWithCA(name, value, ca, time.Now()) == nil
		}
		if len(uses) > 0 && !slices.ContainsFunc(uses, isUsable) {
			return "", false
		}
		return value, true
	}
}

// readCA returns the value of `tls.ca`, or "". It prefers the previous value with the given suffix.
func readCA(read func(string) (string, bool), t operation.TLS, suffix string) string {
	if t.CA == "" {
		return ""
	}
	ca, ok := read(t.CA + suffix)
	if !ok {
		ca, _ = read(t.CA)
	}
	return ca
}

// listCertificateUses returns the different settings that have a secret as their client certificate.
func listCertificateUses(s *aggregate.State, secret string) (uses []operation.TLS) {
	for _, o := range s.Operations() {
		for _, t := range o.Contract.ClientCertificates() {
			if t.Cert == secret && !slices.Contains(uses, t) {
				uses = append(uses, t)
			}
		}
	}
	return uses
}
