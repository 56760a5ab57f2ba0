package dispatcher

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

// expiryMargin is how long before its expiry a client certificate is no longer used. It leaves time for the claim
// and the handshake.
const expiryMargin = 2 * time.Second

// A certificateError describes a client certificate that is outside its validity period.
type certificateError string

func (e certificateError) Error() string { return string(e) }

// CheckCertificate returns an error if the client certificate in a secret, or an issuer that it needs, is not
// valid at the given time. The adapters send nothing then, because a server such as nginx rejects the certificate
// only with a status, which does not prove that nothing happened. An issuer is not needed if the certificate verifies
// without it, to a root in the secret, in the PEM text `ca` or of the system.
func CheckCertificate(secret, value, ca string, now time.Time) error {
	return newBundle(value, ca, nil).check(secret, now)
}

// A bundle is a client certificate with the certificates that can verify it.
type bundle struct {
	chain       []*x509.Certificate // as presented, beginning with the client's own
	ca          []*x509.Certificate
	systemRoots *x509.CertPool // nil selects those of the operating system
}

func newBundle(chain, ca string, systemRoots *x509.CertPool) bundle {
	return bundle{parseChain(chain), parseChain(ca), systemRoots}
}

// parseChain returns the certificates in a PEM text that can be parsed.
func parseChain(text string) (chain []*x509.Certificate) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			chain = append(chain, c)
		}
	}
	return chain
}

func (b bundle) check(secret string, now time.Time) error {
	i := slices.IndexFunc(b.chain, func(c *x509.Certificate) bool { return describeInvalidity(c, now) != "" })
	if i < 0 {
		return nil
	}
	fault := describeInvalidity(b.chain[i], now)
	if i > 0 {
		if b.hasValidPath(now) {
			return nil
		}
		fault = "has an intermediate certificate that " + fault + " (renew it, or remove it if the service does not need it)"
	}
	return certificateError(fmt.Sprintf("the client certificate in secret %s %s", secret, fault))
}

// describeInvalidity returns why a certificate cannot be used at the given time, or "".
func describeInvalidity(c *x509.Certificate, now time.Time) string {
	switch {
	case !now.Add(expiryMargin).Before(c.NotAfter):
		return "expired at " + c.NotAfter.UTC().Format(time.RFC3339)
	case now.Before(c.NotBefore):
		return "is not valid before " + c.NotBefore.UTC().Format(time.RFC3339)
	}
	return ""
}

// hasValidPath reports whether valid certificates of the chain lead to a root. An intermediate that is only in
// `tls.ca` does not count, because the service does not receive it.
func (b bundle) hasValidPath(now time.Time) bool {
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	for i, c := range slices.Concat(b.chain, b.ca) {
		switch {
		case describeInvalidity(c, now) != "":
		case isRoot(c):
			roots.AddCert(c)
		case i < len(b.chain):
			intermediates.AddCert(c)
		}
	}
	return slices.ContainsFunc([]*x509.CertPool{roots, b.systemRoots}, func(pool *x509.CertPool) bool {
		_, err := b.chain[0].Verify(x509.VerifyOptions{Roots: pool, Intermediates: intermediates, CurrentTime: now,
			KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
		return err == nil
	})
}

// isRoot reports whether a certificate names itself as its issuer. The key identifiers tell it from a link between
// two keys of one authority.
func isRoot(c *x509.Certificate) bool {
	hasOwnKey := len(c.AuthorityKeyId) == 0 || bytes.Equal(c.AuthorityKeyId, c.SubjectKeyId)
	return hasOwnKey && bytes.Equal(c.RawSubject, c.RawIssuer)
}
