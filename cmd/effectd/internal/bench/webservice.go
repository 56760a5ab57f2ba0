package bench

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

// A webService is a loopback web server that responds to every request immediately.
type webService struct {
	Transport                     // the zero value is plain HTTP
	sent      func(*http.Request) // test hook, called on each send

	sends, connections, fullHandshakes atomic.Int64

	server *http.Server
	url    string
	ca     []byte // the server's certificate in PEM; nil without TLS
}

func (w *webService) start() error {
	w.server = &http.Server{Handler: w, ReadHeaderTimeout: replyTimeout, ConnState: func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			w.connections.Add(1)
		}
	}}
	listener, err := net.Listen("tcp", anyPort)
	if err != nil {
		return fmt.Errorf("web service: %w", err)
	}
	w.url = cmp.Or(w.Service, "http") + "://" + listener.Addr().String() + "/charges"
	if w.Service == "https" {
		certificate, err := newSelfSignedCert()
		if err != nil {
			_ = listener.Close()
			return fmt.Errorf("web service: %w", err)
		}
		listener = tls.NewListener(listener, &tls.Config{Certificates: []tls.Certificate{certificate}, VerifyConnection: w.countHandshake})
		w.ca = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate.Certificate[0]})
	}
	go func() { _ = w.server.Serve(listener) }() // returns when the server is closed
	return nil
}

// bind makes an operation file call this server. It stores the server's certificate as a secret for
// `tls.ca`, because macOS ignores SSL_CERT_FILE.
func (w *webService) bind(operation, secretsDir string) (_ string, err error) {
	adapter := w.url
	if w.KeepAlive {
		adapter += "\n  keep_alive: 2s"
	}
	if w.ca != nil {
		adapter += "\n  tls: {ca: BENCH_CA}"
		operation += "secrets: [BENCH_CA]\n"
		if err = os.MkdirAll(secretsDir, 0o700); err == nil {
			err = os.WriteFile(filepath.Join(secretsDir, "BENCH_CA"), w.ca, 0o600)
		}
	}
	return strings.Replace(operation, "http://127.0.0.1:8099/charges", adapter, 1), err
}

// checkSends verifies that the server has received one request for each effect (invariant B2).
func (w *webService) checkSends(effects int) error {
	if sends := w.sends.Load(); sends != int64(effects) {
		return fmt.Errorf("expected %d sends (one per effect), got %d", effects, sends)
	}
	return nil
}

// ServeHTTP implements [http.Handler].
func (w *webService) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.sends.Add(1)
	if w.sent != nil {
		w.sent(r)
	}
	out.Header().Set("Content-Type", "application/json")
	out.WriteHeader(int(cannedResponse.Status))
	_, _ = out.Write(cannedResponse.Body)
}

func (w *webService) countHandshake(state tls.ConnectionState) error {
	if !state.DidResume {
		w.fullHandshakes.Add(1)
	}
	return nil
}

func (w *webService) close() {
	if w.server != nil {
		_ = w.server.Close()
	}
}

// newSelfSignedCert creates a P-256 certificate for 127.0.0.1.
func newSelfSignedCert() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	now := time.Now()
	template := &x509.Certificate{NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}
