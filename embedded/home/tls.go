package home

import (
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"time"
)

// TLSConfig specifies the PEM files to use for TLS. The paths are relative to the configuration
// directory.
type TLSConfig struct {
	// Cert is the certificate of the embedded server and the HTTP listeners, with its chain. It is
	// reloaded when its file changes. Without it, TLS is off. See docs/operations/running.md#tls.
	// Values: PEM file.
	Cert string `yaml:"cert"`
	// Key is the certificate's private key. Set both `cert` and `key`, or neither.
	// Values: PEM file.
	Key string `yaml:"key"`
	// CA holds the CAs for the printed NATS contexts, and for the node's connection to an external
	// NATS server, where `--tls-ca` overrides it.
	// Values: PEM file.
	// Default: the system's CAs.
	CA string `yaml:"ca"`
	// AllowPlaintext says that listening beyond loopback without TLS is intended.
	AllowPlaintext bool `yaml:"allow_plaintext"`
}

// A Certificate is a server certificate with its key and server name.
type Certificate struct {
	tls.Certificate
	Name     string // a DNS name or IP address from the certificate
	NotAfter time.Time
}

// LoadCertificate reads the certificate and its key.
func (c TLSConfig) LoadCertificate() (*Certificate, error) {
	chain, err := ReadText(c.Cert)
	if err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	key, err := ReadText(c.Key)
	if err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	defer clear(key)
	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	out := &Certificate{Certificate: pair, NotAfter: pair.Leaf.NotAfter}
	switch leaf := pair.Leaf; {
	case len(leaf.DNSNames) > 0:
		out.Name = leaf.DNSNames[0]
	case len(leaf.IPAddresses) > 0:
		out.Name = leaf.IPAddresses[0].String()
	default:
		return nil, fmt.Errorf("tls: certificate %s has no DNS name or IP address in its subject alternative names", c.Cert)
	}
	return out, nil
}

// PEM returns the leaf certificate in PEM format, without its key.
func (c *Certificate) PEM() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Leaf.Raw}))
}
