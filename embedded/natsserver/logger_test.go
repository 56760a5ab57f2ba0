package natsserver

import (
	"context"
	"log/slog"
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
