package bench

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// A webService is a loopback web server that responds to every request immediately.
type webService struct {
	stubAdapter                 // counts the requests
	connections, fullHandshakes atomic.Int64

	server   *http.Server
	contract string         // text of an operation file that calls this server
	roots    *x509.CertPool // trusted instead of the system's root CAs; nil if TLS is not used
}

func startWebService(t Transport) (*webService, error) {
	w := &webService{}
	w.server = &http.Server{Handler: w, ReadHeaderTimeout: replyTimeout, ConnState: func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			w.connections.Add(1)
		}
	}}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("web service: %w", err)
	}
	adapter := "url: " + t.Service + "://" + listener.Addr().String() + "/charges\n"
	if t.KeepAlive {
		adapter += "  keep_alive: 2s\n"
	}
	if t.Service == "https" {
		certificate, err := newSelfSignedCert()
		if err != nil {
			_ = listener.Close()
			return nil, fmt.Errorf("web service: %w", err)
		}
		listener = tls.NewListener(listener, &tls.Config{Certificates: []tls.Certificate{certificate}, VerifyConnection: w.countHandshake})
		w.roots = x509.NewCertPool()
		w.roots.AddCert(certificate.Leaf)
	}
	w.contract = strings.Replace(contract, "url: http://127.0.0.1:8099/charges\n", adapter, 1)
	go func() { _ = w.server.Serve(listener) }() // returns when the server is closed
	return w, nil
}

// ServeHTTP implements [http.Handler].
func (w *webService) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.sends.Add(1)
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

func (w *webService) close() { _ = w.server.Close() }

// newSelfSignedCert creates a P-256 certificate for 127.0.0.1.
func newSelfSignedCert() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	now := time.Now()
	template := &x509.Certificate{NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}
