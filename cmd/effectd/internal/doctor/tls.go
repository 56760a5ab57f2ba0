package doctor

import (
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
)

// renewalPeriod is how long before its expiry a certificate causes a warning.
const renewalPeriod = 14 * 24 * time.Hour

// checkTLS checks the certificate, or warns if other machines can connect without TLS.
func checkTLS(h *home.Home, t home.TLSConfig, now time.Time) []Diagnosis {
	if t.Cert == "" {
		node, err := connect.Node(h)
		if err == nil && !node.External && embedded.Exposed(node.NATSURL) {
			return []Diagnosis{warning("tls", "the node listens on "+node.NATSURL+" without TLS: what users of other machines send can be read and changed",
				"set tls in "+h.ConfigFile()+" and start the node again")}
		}
		return nil
	}
	if open, err := isAccessibleToOthers(t.Key); err == nil && open {
		return []Diagnosis{fault("tls", t.Key+" can be read by others", "chmod 600 "+t.Key+"; if somebody may have read it, make a new key")}
	}
	c, err := t.LoadCertificate()
	if err != nil {
		return []Diagnosis{fault("tls", err.Error(), "correct tls in "+h.ConfigFile())}
	}
	says := "the certificate is for " + c.Name + ", until " + c.NotAfter.UTC().Format(time.RFC3339)
	const renew = "renew it, then: effectd policy apply"
	switch left := c.NotAfter.Sub(now); {
	case left <= 0:
		return []Diagnosis{fault("tls", says+": it has expired", renew)}
	case left < renewalPeriod:
		return []Diagnosis{warning("tls", says, renew)}
	}
	return []Diagnosis{ok("tls", says)}
}
