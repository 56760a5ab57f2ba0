package home

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"time"
)

// TLSConfig specifies PEM files, relative to the configuration directory.
type TLSConfig struct {
	Cert string `yaml:"cert"` // the embedded server's certificate chain; if empty, TLS is off
	Key  string `yaml:"key"`
	// CA contains the roots for verifying an external NATS server (default: the system roots).
	CA string `yaml:"ca"`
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

// Trust returns a TLS client configuration that uses the PEM certificates as roots and expects the
// given server name. If the name is empty, the URL's host is expected.
func Trust(certificates []byte, name string) (*tls.Config, error) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(certificates) {
		return nil, errors.New("tls: no PEM certificate found")
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool, ServerName: name}, nil
}

// TrustFile is like [Trust], but reads the certificates from a file and always expects the URL's
// host as the server name.
func TrustFile(file string) (*tls.Config, error) {
	text, err := ReadText(file)
	if err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	trust, err := Trust(text, "")
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, file)
	}
	return trust, nil
}
