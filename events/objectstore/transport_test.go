package objectstore

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

func TestBusyConnectionIsReplacedAfterAMinute(t *testing.T) {
	var connections atomic.Int64
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context { connections.Add(1); return ctx }
	s.Start()
	defer s.Close()
	transport, began := &renewingTransport{pool: &http.Transport{}}, time.Now()
	for i, want := range []int64{1, 1, 2, 2, 3} {
		at := time.Duration(i) * maxConnectionAge / 2
		response, err := (&http.Client{Transport: transport.poolAt(began.Add(at))}).Get(s.URL)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if got := connections.Load(); got != want {
			t.Fatalf("connections after %v = %d, want %d", at, got, want)
		}
	}
}
