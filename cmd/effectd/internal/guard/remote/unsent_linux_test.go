package remote

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/socket/sockettest"
)

// forEachProtocol runs a test against a server that reads each request, and never responds.
func forEachProtocol(t *testing.T, test func(*testing.T, *httptest.Server)) {
	for name, isHTTP2 := range map[string]bool{"http1": false, "http2": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			web := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				<-r.Context().Done()
			}))
			web.EnableHTTP2 = isHTTP2
			web.StartTLS()
			t.Cleanup(web.Close)
			test(t, web)
		})
	}
}

// sendLargeCall sends a call with the ID 1 through the link at the address.
func sendLargeCall(t *testing.T, web *httptest.Server, address string) *Server {
	s, err := New(Options{URL: "https://" + address, Header: http.Header{"Authorization": {"Bearer secret"}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	s.transport.Load().TLSClientConfig.RootCAs = web.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	s.Send(fmt.Appendf(nil, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q}}`, strings.Repeat("x", sockettest.RequestSize)))
	return s
}

// The kernel does not deliver a call after its guard has been killed (invariant R5).
func TestUnsentCallDiesWithTheProcess(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, web *httptest.Server) {
		if address := sockettest.ChildArgument(); address != "" {
			sendLargeCall(t, web, address)
			time.Sleep(time.Minute)
		}
		link := sockettest.StartLink(t, web.Listener.Addr().String())
		link.Lose()
		link.WantDiscarded(sockettest.StartChild(t, link.Address))
	})
}

// Nor does it deliver a call that the guard has given up (invariant R5).
func TestUnsentCallDiesWithItsCancellation(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, web *httptest.Server) {
		link := sockettest.StartLink(t, web.Listener.Addr().String())
		link.Lose()
		s := sendLargeCall(t, web, link.Address)
		link.WantDiscarded(func() {
			c, _ := s.pending.Load(keyOf([]byte("1")))
			c.(*call).cancel()
			if m, _ := s.Receive(); m.Failure == nil || m.Failure.NotSent {
				t.Errorf("message = %+v, want a failure that proves nothing", m)
			}
			s.Close()
		})
	})
}
