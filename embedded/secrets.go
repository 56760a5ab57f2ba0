package embedded

import (
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/internal/renewal"
	"github.com/effectd/effectd/embedded/site"
)

// newSecretReader returns a function that reads a secret at send time (see [site.Directory.Secret] and
// [renewal.Reader]). Read errors go to the node's logger, never to the ledger's log.
func newSecretReader(d *site.Directory, isRenewed func(name string) bool, log *slog.Logger) func(name string) (string, bool) {
	reader := &renewal.Reader{Source: d.Secret, IsRenewed: isRenewed, Sizes: renewal.FileSizes(d.Home.SecretsDir())}
	return func(name string) (string, bool) {
		v, err := reader.Read(name)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			log.Warn("cannot read a secret; effects that need it will not be sent", "secret", name, "error", err)
		}
		return v, err == nil
	}
}

// isNeverRenewed makes a secret reader return at once, without waiting for a renewal to finish.
func isNeverRenewed(string) bool { return false }

// describeInvalidCertificate returns why one of a contract's client certificates cannot be used now, or "".
func (s *sender) describeInvalidCertificate(c *operation.Contract) string {
	for _, t := range c.ClientCertificates() {
		value, _ := s.secret(t.Cert)
		ca := readCA(s.secret, t, "")
		if err := dispatcher.CheckCertificate(t.Cert, value, ca, time.Now()); err != nil {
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
			return dispatcher.CheckCertificate(name, value, ca, time.Now()) == nil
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
