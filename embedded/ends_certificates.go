package embedded

import (
	"maps"
	"os"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded/internal/monitor"
)

// readCertificates returns the dates of what this node serves or presents, apart from the served
// certificate itself. It skips what it cannot read, which the code that uses it reports.
func (n *Node) readCertificates() (all []monitor.Certificate) {
	if served := n.certificate(); served != nil {
		all = monitor.ParseServedChain(served.Current.Load().Certificate.Certificate)
	}
	settings := n.connections.Settings
	if text, err := os.ReadFile(settings.Cert); err == nil {
		all = append(all, monitor.ParseChain(monitor.Certificate{Kind: monitor.NATSCertificate, Source: settings.Cert}, text)...)
	}
	if text, err := os.ReadFile(settings.Creds); err == nil {
		all = append(all, monitor.ParseJWTs(settings.Creds, string(text))...)
	}
	return append(all, n.readClientCertificates()...)
}

func (n *Node) readClientCertificates() (all []monitor.Certificate) {
	bySecret := map[string]monitor.Certificate{}
	for _, o := range n.newestState().Operations() {
		if o.Retired {
			continue
		}
		for _, names := range o.Contract.ClientCertificates() {
			bySecret[names.Cert] = monitor.Certificate{Kind: monitor.ClientCertificate, Source: names.Cert, KeySecret: names.Key,
				Contracts: append(bySecret[names.Cert].Contracts, o.Contract)}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(bySecret)) {
		text, _ := n.peekSecret(name)
		for _, c := range monitor.ParseChain(bySecret[name], []byte(text)) {
			c.IsSpare = c.Issuer != "" && n.isSpareIssuer(c, text)
			all = append(all, c)
		}
	}
	return all
}

// peekSecret reads a secret without logging a failure.
func (n *Node) peekSecret(name string) (string, bool) {
	text, err := n.dir.Config.Secret(n.dir.Home.SecretsDir(), name)
	return text, err == nil
}

// isSpareIssuer reports whether every operation still presents a chain while the given member of it is invalid.
func (n *Node) isSpareIssuer(issuer monitor.Certificate, chain string) bool {
	at := time.Now()
	if at.After(issuer.NotBefore) && at.Before(issuer.NotAfter) {
		at = issuer.NotAfter
	}
	isChecked := map[operation.TLS]bool{}
	for _, contract := range issuer.Contracts {
		for _, t := range contract.ClientCertificates() {
			if t.Cert != issuer.Source || isChecked[t] {
				continue
			}
			isChecked[t] = true
			if dispatcher.CheckCertificateWithCA(t.Cert, chain, readCA(n.peekSecret, t, ""), at) != nil {
				return false
			}
		}
	}
	return true
}
