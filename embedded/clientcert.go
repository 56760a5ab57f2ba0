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
		if err := dispatcher.CheckCertificate(t.Cert, value, time.Now()); err != nil {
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
		if !ok || current == name || state().DeclaresSecret(name) || !isClientCertificate(state(), current) {
			return value, ok
		}
		if dispatcher.CheckCertificate(name, value, time.Now()) != nil {
			return "", false
		}
		return value, true
	}
}

func isClientCertificate(s *aggregate.State, secret string) bool {
	return slices.ContainsFunc(s.Operations(), func(o *aggregate.Operation) bool {
		return slices.ContainsFunc(o.Contract.ClientCertificates(), func(t operation.TLS) bool { return t.Cert == secret })
	})
}
