package embedded

import (
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded/internal/monitor"
)

// readCertificates returns the dates of what this node serves or presents, apart from the served
// certificate itself. It skips what it cannot read, which the code that uses it reports.
func (n *Node) readCertificates() (all []monitor.Certificate) {
	if served := n.certificate(); served != nil {
		all = datesOfChain(monitor.Certificate{Kind: monitor.ServedChain}, served.Current.Load().Certificate.Certificate)
		all = slices.DeleteFunc(all, func(c monitor.Certificate) bool { return c.Issuer == "" })
	}
	settings := n.connections.Settings
	if text, err := os.ReadFile(settings.Cert); err == nil {
		all = append(all, datesOfChain(monitor.Certificate{Kind: monitor.NATSCertificate, Source: settings.Cert}, decodeChain(text))...)
	}
	if text, err := os.ReadFile(settings.Creds); err == nil {
		all = append(all, datesOfJWTs(settings.Creds, string(text))...)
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
			all = append(all, datesOfChain(bySecret[name], decodeChain([]byte(text)))...)
		}
	}
	return all
}

func decodeChain(text []byte) (chain [][]byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			chain = append(chain, block.Bytes)
		}
	}
	return chain
}

// datesOfChain returns a copy of c for each certificate of a chain.
func datesOfChain(c monitor.Certificate, chain [][]byte) (all []monitor.Certificate) {
	for i, der := range chain {
		parsed, err := x509.ParseCertificate(der)
		if err != nil {
			continue
		}
		c.NotBefore, c.NotAfter = parsed.NotBefore, parsed.NotAfter
		if i > 0 {
			c.Issuer = cmp.Or(parsed.Subject.CommonName, parsed.Subject.String(), parsed.SerialNumber.String())
		}
		all = append(all, c)
	}
	return all
}

// datesOfJWTs returns the dates of the JWT that expires first in a credentials file, if any does.
func datesOfJWTs(file, text string) (first []monitor.Certificate) {
	for line := range strings.Lines(text) {
		parts := strings.Split(line, ".")
		if len(parts) != 3 {
			continue
		}
		var claims struct {
			IssuedAt  int64 `json:"iat"`
			ExpiresAt int64 `json:"exp"`
		}
		payload, err := base64.RawURLEncoding.DecodeString(parts[1])
		if err != nil || json.Unmarshal(payload, &claims) != nil || claims.ExpiresAt == 0 {
			continue
		}
		c := monitor.Certificate{Kind: monitor.NATSJWT, Source: file, NotBefore: time.Unix(claims.IssuedAt, 0), NotAfter: time.Unix(claims.ExpiresAt, 0)}
		if first == nil || c.NotAfter.Before(first[0].NotAfter) {
			first = []monitor.Certificate{c}
		}
	}
	return first
}
