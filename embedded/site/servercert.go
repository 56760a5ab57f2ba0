package site

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/embedded/home"
)

// A ServerCert holds the certificate of the node's listeners. A nil *ServerCert means no TLS.
type ServerCert struct {
	Current atomic.Pointer[home.Certificate]
	Next    atomic.Pointer[home.Certificate] // the renewed certificate that is about to be served, if any

	mu     sync.Mutex
	loaded []byte // the certificate's file, as it was when Current was loaded
}

func LoadServerCert(t home.TLSConfig) (*ServerCert, error) {
	if t.Cert == "" {
		return nil, nil
	}
	l := &ServerCert{}
	return l, l.Load(t)
}

// Load reloads the certificate. If that fails, the previous certificate stays in use.
func (sc *ServerCert) Load(t home.TLSConfig) error {
	if sc == nil {
		return nil
	}
	sc.mu.Lock()
	defer sc.mu.Unlock()
	text, _ := home.ReadText(t.Cert) // LoadCertificate reports the error
	c, err := t.LoadCertificate()
	if err == nil {
		sc.Current.Store(c)
		sc.Next.Store(nil)
		sc.loaded = text
	}
	return err
}

// Renew makes a changed certificate Next, and Current if the following call finds it again. Meanwhile, local commands
// can learn to trust it. Renew reports whether it has taken such a step. Nobody has announced that the files are
// ready, so it returns an error instead if they are incomplete, or if the certificate is not valid now.
func (sc *ServerCert) Renew(t home.TLSConfig, now time.Time) (bool, error) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	announced := sc.Next.Swap(nil)
	text, err := home.ReadText(t.Cert)
	if err != nil || bytes.Equal(text, sc.loaded) {
		return false, err
	}
	c, err := t.LoadCertificate()
	begun := bytes.Count(text, []byte("-----BEGIN CERTIFICATE")) - bytes.Count(text, []byte("-----BEGIN CERTIFICATE REQUEST"))
	switch {
	case err != nil:
		return false, err
	case begun != len(c.Certificate.Certificate): // a truncated one is skipped
		return false, fmt.Errorf("%s has an incomplete certificate", t.Cert)
	case now.Before(c.Leaf.NotBefore), now.After(c.NotAfter):
		return false, fmt.Errorf("the certificate in %s is valid only from %s to %s", t.Cert,
			c.Leaf.NotBefore.UTC().Format(time.RFC3339), c.NotAfter.UTC().Format(time.RFC3339))
	case announced == nil || !announced.Leaf.Equal(c.Leaf):
		sc.Next.Store(c)
		return true, nil
	}
	sc.Current.Store(c)
	sc.loaded = text
	return true, nil
}

// Config returns a TLS configuration that serves each new connection with the current certificate.
func (sc *ServerCert) Config() *tls.Config {
	if sc == nil {
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		return &sc.Current.Load().Certificate, nil
	}}
}
