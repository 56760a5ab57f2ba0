package natsserver

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

// recordChan is a slog handler that sends records to a channel.
type recordChan chan slog.Record

func (c recordChan) Enabled(_ context.Context, l slog.Level) bool  { return l >= slog.LevelInfo }
func (c recordChan) Handle(_ context.Context, r slog.Record) error { c <- r; return nil }
func (c recordChan) WithAttrs([]slog.Attr) slog.Handler            { return c }
func (c recordChan) WithGroup(string) slog.Handler                 { return c }
func (c recordChan) waitForMessage(t *testing.T, words string) (level slog.Level) {
	t.Helper()
	for late := time.After(waitTimeout); ; {
		select {
		case r := <-c:
			if strings.Contains(r.Message, words) {
				return r.Level
			}
		case <-late:
			t.Fatalf("%q is not logged", words)
		}
	}
}

// A permission violation is logged as a warning, not as an error.
func TestPermissionViolationIsLoggedAsWarning(t *testing.T) {
	logged := make(recordChan, 1024)
	p := newTestUser(t, "main", "producer", events.RoleProducer)
	s, err := Start(t.Context(), Options{StoreDir: t.TempDir(), Users: toUserList(p), Logger: slog.New(logged)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Shutdown(context.Background()) })
	c := dialAs(t, s.ClientURL(), p)
	c.assertForbidden(t, "publish", func() error { return c.Publish("effects.log", nil) })
	if level := logged.waitForMessage(t, `Publish Violation - Subject "effects.log"`); level != slog.LevelWarn {
		t.Errorf("publish: %v", level)
	}
	c.assertForbidden(t, "subscribe", func() error { _, err := c.SubscribeSync("effects.log"); return err })
	if level := logged.waitForMessage(t, `Subscription Violation - Subject "effects.log"`); level != slog.LevelWarn {
		t.Errorf("subscribe: %v", level)
	}
}

// debugChan is a [recordChan] that also gets debug records.
type debugChan struct{ recordChan }

func (debugChan) Enabled(context.Context, slog.Level) bool { return true }

func TestOnlyFailedHandshakesAreLoggedAsErrors(t *testing.T) {
	logged := make(recordChan, 1024)
	cert, _ := newSelfSignedCert(t)
	s, err := Start(t.Context(), Options{StoreDir: t.TempDir(), Logger: slog.New(debugChan{logged}), TLS: &tls.Config{Certificates: []tls.Certificate{cert}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Shutdown(context.Background()) })
	for _, peer := range []struct {
		name string
		act  func(*net.TCPConn)
		want slog.Level
	}{
		{"a probe that closes", func(*net.TCPConn) {}, slog.LevelDebug},
		{"a probe that resets", func(c *net.TCPConn) { _ = c.SetLinger(0) }, slog.LevelDebug},
		{"a client without the CA", func(c *net.TCPConn) {
			_ = tls.Client(c, &tls.Config{ServerName: "127.0.0.1", RootCAs: x509.NewCertPool()}).Handshake()
		}, slog.LevelError},
	} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(s.ClientURL(), "tls://"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := bufio.NewReader(conn).ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		peer.act(conn.(*net.TCPConn))
		conn.Close()
		if level := logged.waitForMessage(t, "TLS handshake error"); level != peer.want {
			t.Errorf("%s: level = %v, want %v", peer.name, level, peer.want)
		}
	}
}
