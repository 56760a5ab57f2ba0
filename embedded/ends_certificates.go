package embedded

import (
	"maps"
	"os"
	"slices"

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
		if text, err := n.dir.Config.Secret(n.dir.Home.SecretsDir(), name); err == nil {
			all = append(all, monitor.ParseChain(bySecret[name], []byte(text))...)
		}
	}
	return all
}
