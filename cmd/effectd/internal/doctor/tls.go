package doctor

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/hint"
)

// certExpiryWarningPeriod determines when the doctor starts to warn that a certificate is about to
// expire.
const certExpiryWarningPeriod = 14 * 24 * time.Hour

// checkTLS checks the node's certificate. The node itself reports a listener without TLS.
func checkTLS(h *home.Home, t home.TLSConfig, now time.Time) []Diagnosis {
	if t.Cert == "" {
		return nil
	}
	if open, err := isAccessibleToOthers(t.Key); err == nil && open {
		return []Diagnosis{newFaultDiagnosis("tls", t.Key+" is readable by other users", "chmod 600 "+hint.Quote(t.Key)+"; if the key may have been exposed, replace it")}
	}
	var all []Diagnosis
	c, err := t.LoadCertificate()
	if err != nil {
		all = append(all, newFaultDiagnosis("tls", err.Error(), "fix the \"tls\" section in "+h.ConfigFile()))
	}
	served := findServedCertificate(h)
	if served != nil && (c == nil || !served.Equal(c.Leaf)) {
		all = append(all, judgeCertificate("the node has not loaded "+t.Cert+"; the certificate that it serves", served, now,
			"the node loads that file once it is valid and matches the key; if the \"tls\" section has changed, restart the node"))
	}
	// A file that is not served matters only if it would be a problem after a restart.
	if c != nil && (len(all) == 0 || c.NotAfter.Sub(now) < certExpiryWarningPeriod) {
		all = append(all, judgeCertificate("the certificate for "+c.Name, c.Leaf, now, "renew the certificate, and replace "+t.Cert+" and its key"))
	}
	return all
}

// findServedCertificate returns the certificate of the running node, or nil.
func findServedCertificate(h *home.Home) *x509.Certificate {
	node, err := connect.Node(h)
	if err != nil || home.Unlocked(h.Dir()) == nil {
		return nil
	}
	block, _ := pem.Decode([]byte(cmp.Or(node.TLSCert, node.WebCert)))
	if block == nil {
		return nil
	}
	served, _ := x509.ParseCertificate(block.Bytes) // the node has parsed it
	return served
}

func judgeCertificate(subject string, c *x509.Certificate, now time.Time, remedy string) Diagnosis {
	expiry := c.NotAfter.UTC().Format(time.RFC3339)
	message := subject + " is valid until " + expiry
	switch left := c.NotAfter.Sub(now); {
	case left <= 0:
		return newFaultDiagnosis("tls", subject+" has expired; it was valid until "+expiry, remedy)
	case left < certExpiryWarningPeriod:
		d := newWarningDiagnosis("tls", message, remedy)
		d.isCertificateWarning = true
		return d
	}
	return newOKDiagnosis("tls", message)
}

// dropRepeatedCertificateWarning drops the node's own warning if [checkTLS] has already given it.
func dropRepeatedCertificateWarning(all []Diagnosis) []Diagnosis {
	if !slices.ContainsFunc(all, func(d Diagnosis) bool { return d.isCertificateWarning && d.Check == "tls" }) {
		return all
	}
	return slices.DeleteFunc(all, func(d Diagnosis) bool { return d.isCertificateWarning && d.Check != "tls" })
}
