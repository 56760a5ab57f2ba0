package httpcall

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// newClientAuthServer starts a TLS server that requests a client certificate.
func newClientAuthServer(t *testing.T, version uint16, want tls.ClientAuthType) (*httptest.Server, Options, *atomic.Int64) {
	var requests atomic.Int64
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	s.TLS = &tls.Config{ClientAuth: want, MinVersion: version, MaxVersion: version}
	s.Config.ErrorLog = discardLogger
	s.StartTLS()
	t.Cleanup(s.Close)
	trusting := defaultOptions()
	trusting.RootCAs = s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	return s, trusting, &requests
}

// If a server rejects the client for not presenting a certificate, the server has not read the
// request. This is true even if the alert arrives after the client has finished its side of the
// handshake (invariant H3).
func TestServerRequiresCertificate(t *testing.T) {
	for name, version := range map[string]uint16{"TLS 1.2": tls.VersionTLS12, "TLS 1.3": tls.VersionTLS13} {
		t.Run(name, func(t *testing.T) {
			s, trusting, requests := newClientAuthServer(t, version, tls.RequireAnyClientCert)
			large := newPostCall(s.URL)
			large.Body = make([]byte, 16<<20) // exceeds the socket buffer, so the write fails too
			for _, call := range []Call{newPostCall(s.URL), large} {
				for range tiertest.Pick(3, 20, 20) {
					wantResult(t, doCall(t, call, trusting), NotSent, "not_sent")
				}
			}
			if n := requests.Load(); n != 0 {
				t.Fatalf("%d requests", n)
			}
		})
	}
}

// A server that requests a certificate but does not require one responds normally.
func TestOptionalClientCertificate(t *testing.T) {
	s, trusting, _ := newClientAuthServer(t, tls.VersionTLS13, tls.RequestClientCert)
	wantResult(t, doCall(t, newPostCall(s.URL), trusting), Answered, "")
}

// In TLS versions before 1.3, a completed handshake means that the server has accepted the
// certificate. An alert that arrives later therefore does not prove that the server did not read
// the request (invariant H3).
func TestLateAlertProvesNotSentOnlyInTLS13(t *testing.T) {
	for version, counts := range map[uint16]bool{tls.VersionTLS12: false, tls.VersionTLS13: true} {
		s, trusting, _ := newClientAuthServer(t, version, tls.RequestClientCert)
		_, to, _ := parseTarget(s.URL)
		conn, err := dial(t.Context(), to, trusting.withDefaults())
		if err != nil {
			t.Fatal(err)
		}
		conn.close(true)
		if conn.certificateRequested != counts {
			t.Errorf("%s: a late alert counts: %t", tls.VersionName(version), conn.certificateRequested)
		}
	}
}
