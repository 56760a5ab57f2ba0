package client

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"
)

func TestOnceWaitsForMissingNodeAsConfigured(t *testing.T) {
	for _, wait := range []time.Duration{0, 2 * time.Second, time.Minute} {
		t.Setenv("EFFECTD_NODE_WAIT", wait.String())
		t.Setenv("EFFECTD_URL", "")
		t.Setenv("EFFECTD_DATA", t.TempDir())
		for name, open := range map[string]func() *Client{
			"not started": func() *Client { return nil },
			"stopped":     func() *Client { return newFakeClient(time.Hour, nil) },
			"host is off": func() *Client {
				c, _ := newHTTPAPIClient(Config{APIURL: "http://node.invalid", Token: "effectd.main.producer." + strings.Repeat("A", 43)})
				c.link.(*httpTransport).pool.DialContext = func(context.Context, string, string) (net.Conn, error) {
					time.Sleep(connectTimeout)
					return nil, os.ErrDeadlineExceeded
				}
				return c
			},
		} {
			withGrantingLedger(t, name, func(t *testing.T, l *grantingLedger) {
				start := time.Now()
				err := l.call(t.Context(), "k", nil, WithClient(open()))
				if waited := time.Since(start); !errors.Is(err, ErrTryLater) || errors.Is(err, ErrNoAnswer) || waited < wait || waited > wait+2*minConnectTime {
					t.Errorf("error = %v after %v, want ErrTryLater after %v", err, waited, wait)
				}
				time.Sleep(connectTimeout)
			})
		}
	}
}

// Invariant C7.
func TestOnceNodeWaitShortensNoClaimOrReport(t *testing.T) {
	t.Setenv("EFFECTD_NODE_WAIT", "0")
	withGrantingLedger(t, "both", func(t *testing.T, l *grantingLedger) {
		var o onceCall
		l.use(&o)
		start := time.Now()
		l.isLost = func() bool { return time.Since(start) < 20*time.Second }
		l.call(t.Context(), "k", func(context.Context) error {
			o.client.link = newFakeClient(20*time.Second, o.client.link.(fakeTransport).replies).link
			return nil
		}, WithClient(o.client))
		l.wantOutcome("k", "succeeded")
	})
}

func TestOnceRefusesInvalidNodeWait(t *testing.T) {
	for _, text := range []string{"5", "-1s", "soon"} {
		t.Setenv("EFFECTD_NODE_WAIT", text)
		if err := newGrantingLedger(t).call(t.Context(), "k", returning(nil)); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "EFFECTD_NODE_WAIT") {
			t.Errorf("%s: error = %v, want ErrInvalid that names the variable", text, err)
		}
	}
}
