package api

import (
	"context"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// When forwarding to the leader fails, a standby's console reports that the request may have taken
// effect only if the standby actually sent it (docs/reference/console.md).
func TestForwardErrorIsAmbiguousOnlyIfSent(t *testing.T) {
	leader := testkit.StartNATS(t, &server.Options{MaxPayload: 1024})
	// Connect with the same options as a node.
	conn := leader.Connect(nats.ReconnectBufSize(-1), nats.MaxReconnects(-1))
	asked, answered := make(chan struct{}), make(chan *wire.Error, 1)
	if _, err := conn.Subscribe("silent", func(*nats.Msg) { close(asked) }); err != nil {
		t.Fatal(err)
	}
	ask := func(ctx context.Context, subject string, size int) *wire.Error {
		_, err := conn.RequestWithContext(ctx, subject, make([]byte, size))
		return translateForwardError(err, conn.MaxPayload())
	}
	check := func(name string, got *wire.Error, code wire.Code, done string) {
		t.Helper()
		if got.Code != code || strings.Contains(got.Message, "may have taken effect") != (code == wire.CommitUnknown) || !strings.Contains(got.Message, done) {
			t.Errorf("%s: %v", name, got)
		}
	}
	check("no leader", ask(t.Context(), "nobody", 1), wire.LedgerUnavailable, "retry")
	check("too large", ask(t.Context(), "silent", 2048), wire.RecordTooLarge, "nothing was done, because the request exceeds the limit of 1024 bytes")
	ctx, leave := context.WithCancel(t.Context())
	go func() { answered <- ask(ctx, "silent", 1) }()
	<-asked
	leave()
	check("no reply", <-answered, wire.CommitUnknown, "may have taken effect")
	away := conn.StatusChanged(nats.RECONNECTING)
	leader.Shutdown()
	<-away
	check("no connection", ask(t.Context(), "silent", 1), wire.LedgerUnavailable, "nothing was done")
}
