package dispatcher

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"time"
)

// expiryMargin is how long before its expiry a client certificate is no longer used. It leaves time for the claim
// and the handshake.
const expiryMargin = 2 * time.Second

// A certificateError describes a client certificate that is outside its validity period.
type certificateError string

func (e certificateError) Error() string { return string(e) }

// CheckCertificate returns an error if the client certificate in a secret, or one of its intermediates, is not
// valid at the given time. The adapters send nothing then, because a server such as nginx rejects the certificate
// only with a status, which does not prove that nothing happened.
func CheckCertificate(secret, value string, now time.Time) error {
	return checkChain(secret, parseChain(value), now)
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

func checkChain(secret string, chain []*x509.Certificate, now time.Time) error {
	for i, c := range chain {
		var fault string
		switch {
		case !now.Add(expiryMargin).Before(c.NotAfter):
			fault = "expired at " + c.NotAfter.UTC().Format(time.RFC3339)
		case now.Before(c.NotBefore):
			fault = "is not valid before " + c.NotBefore.UTC().Format(time.RFC3339)
		default:
			continue
		}
		if i > 0 {
			fault = "has an intermediate certificate that " + fault
		}
		return certificateError(fmt.Sprintf("the client certificate in secret %s %s", secret, fault))
	}
	return nil
}
