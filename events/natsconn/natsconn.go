// Package natsconn provides the settings that nodes, commands and clients use to connect to an
// existing NATS installation.
//
// Invariants:
//
//	C1  Every file is read again for each connection attempt, so a renewed certificate or JWT takes
//	    effect at the next reconnect.
//	C2  A JWT only allows a key to connect to the server. It is the key that identifies the user,
//	    signs approvals and derives other keys, so issuing a new JWT for the same key does not
//	    affect any of these.
//	C3  Errors never include the contents of a credentials file or key file.
package natsconn

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"regexp"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/internal/leadermove"
)

// Settings holds the connection settings that a NATS server may require in addition to an nkey.
// Every field is optional.
type Settings struct {
	Creds  string // credentials file, for a server in operator mode
	CA     string // PEM file with the root CAs for verifying the server
	Cert   string // PEM file with the client certificate and its chain
	Key    string // PEM file with the private key for Cert
	Domain string // JetStream domain of the ledger's streams
}

// Or returns s with each unset setting taken from defaults.
func (s Settings) Or(defaults Settings) Settings {
	if s.Cert == "" && s.Key == "" {
		s.Cert, s.Key = defaults.Cert, defaults.Key
	}
	s.Creds, s.CA, s.Domain = cmp.Or(s.Creds, defaults.Creds), cmp.Or(s.CA, defaults.CA), cmp.Or(s.Domain, defaults.Domain)
	return s
}

var validDomain = regexp.MustCompile(`^[A-Za-z0-9_-]{0,64}$`)

// Validate checks the settings without reading any file.
func (s Settings) Validate() error {
	if (s.Cert == "") != (s.Key == "") {
		return errors.New("a client certificate and its key must be specified together")
	}
	if !validDomain.MatchString(s.Domain) {
		return fmt.Errorf("JetStream domain %q must be at most 64 characters long and contain only A-Z, a-z, 0-9, \"-\" and \"_\"", s.Domain)
	}
	return nil
}

// JetStream returns the JetStream API of a domain, or of the connected server if domain is empty.
// Its Stream method retries for a few seconds while the stream has no leader.
func JetStream(nc *nats.Conn, domain string) (js jetstream.JetStream, err error) {
	if domain == "" {
		js, err = jetstream.New(nc)
	} else {
		js, err = jetstream.NewWithDomain(nc, domain)
	}
	if err != nil {
		return nil, err
	}
	return leadermove.JetStream{JetStream: js}, nil
}

// TLSOption returns a NATS option that adds CA, Cert and Key to the TLS configuration set by
// earlier options. If any of the three is set, the option also makes TLS mandatory. The option
// returns an error if a file cannot be loaded. While a renewal has replaced only one of Cert and Key,
// it keeps presenting the previous certificate.
func (s Settings) TLSOption() nats.Option {
	var previous atomic.Pointer[tls.Certificate]
	load := func() (tls.Certificate, error) {
		c, err := s.loadCertificate()
		if err == nil {
			previous.Store(&c)
		} else if p := previous.Load(); p != nil {
			return *p, nil
		}
		return c, err
	}
	return func(o *nats.Options) (err error) {
		if s.CA == "" && s.Cert == "" && s.Key == "" {
			return nil
		}
		if o.TLSConfig, err = s.configure(o.TLSConfig, load); err != nil {
			return err
		}
		o.Secure = true
		if s.CA != "" {
			o.RootCAsCB = s.loadRootCAs
		}
		if s.Cert != "" {
			o.TLSConfig.GetClientCertificate, o.TLSCertCB = nil, load
		}
		return nil
	}
}

// TLS returns a copy of base with CA, Cert and Key applied. base may be nil. The client certificate
// is reloaded for each handshake, but the root CAs are loaded only once.
func (s Settings) TLS(base *tls.Config) (c *tls.Config, err error) {
	return s.configure(base, s.loadCertificate)
}

func (s Settings) configure(base *tls.Config, load func() (tls.Certificate, error)) (c *tls.Config, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	if s.CA == "" && s.Cert == "" {
		return base, nil
	}
	c = cmp.Or(base.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
	if s.CA != "" {
		if c.RootCAs, err = s.loadRootCAs(); err != nil {
			return nil, err
		}
	}
	if s.Cert != "" {
		if _, err := load(); err != nil {
			return nil, err
		}
		c.GetClientCertificate = s.ClientCertificate
	}
	return c, nil
}

// ClientCertificate loads the client certificate from the Cert and Key files. It can be used as
// [tls.Config.GetClientCertificate].
func (s Settings) ClientCertificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	c, err := s.loadCertificate()
	return &c, err
}

func (s Settings) loadCertificate() (c tls.Certificate, err error) {
	chain, err := readText(s.Cert)
	if err != nil {
		return c, fmt.Errorf("read the client certificate: %w", err)
	}
	key, err := readText(s.Key)
	if err != nil {
		return c, fmt.Errorf("read the client certificate's key: %w", err)
	}
	defer clear(key)
	if c, err = tls.X509KeyPair(chain, key); err != nil {
		return c, fmt.Errorf("load client certificate %s with key %s: %w", s.Cert, s.Key, err)
	}
	return c, nil
}

func (s Settings) loadRootCAs() (*x509.CertPool, error) {
	text, err := readText(s.CA)
	if err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("tls: no PEM certificate found in %s", s.CA)
	}
	return pool, nil
}

func readText(file string) ([]byte, error) {
	saved, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	text, err := events.PlainText(saved)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return text, nil
}
