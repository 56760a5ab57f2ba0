package natsserver

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// A logHook is a log handler that calls a function with each message.
type logHook func(message string)

func (logHook) Enabled(context.Context, slog.Level) bool        { return true }
func (h logHook) WithAttrs([]slog.Attr) slog.Handler            { return h }
func (h logHook) WithGroup(string) slog.Handler                 { return h }
func (h logHook) Handle(_ context.Context, r slog.Record) error { h(r.Message); return nil }

// While a restarted server is restoring its streams, it reports them as missing, which would make
// the ledger distrust its log. Services must therefore not be able to connect during that time.
func TestServicesCannotConnectWhileStreamsAreRestored(t *testing.T) {
	var s *Server
	var attempts atomic.Int64
	tryToConnect := logHook(func(message string) {
		if !strings.Contains(message, "Starting restore for stream") {
			return
		}
		attempts.Add(1)
		if conn, err := s.InProcessConn(); err == nil {
			conn.Close()
			t.Error("a service connected before the stream was restored")
		}
	})
	s, err := Start(t.Context(), Options{StoreDir: t.TempDir(), Logger: slog.New(tryToConnect)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Shutdown(context.WithoutCancel(t.Context())) })
	js, err := jetstream.New(connectService(t, s, Ledger))
	if err == nil {
		_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "EFFECTS"})
	}
	if err == nil {
		err = s.Reopen(t.Context())
	}
	if err == nil {
		js, err = jetstream.New(connectService(t, s, Ledger))
	}
	if err == nil {
		_, err = js.Stream(t.Context(), "EFFECTS")
	}
	if err != nil || attempts.Load() == 0 {
		t.Fatalf("error %v after %d connection attempts during the restore", err, attempts.Load())
	}
}

// The threshold must outlast the longest wait, and its timer keeps a stopped server in memory.
func TestReplyThresholdJustExceedsTheLongestWait(t *testing.T) {
	account, err := backendOf(startServer(t)).nats.Load().LookupAccount(UsersAccount)
	if err != nil {
		t.Fatal(err)
	}
	got, err := account.ServiceExportResponseThreshold(wire.APIPrefix + ">")
	if err != nil || got <= wire.MaxWait || got > wire.MaxWait+2*time.Minute {
		t.Errorf("threshold = %v, %v, want a little more than %v", got, err, wire.MaxWait)
	}
}
