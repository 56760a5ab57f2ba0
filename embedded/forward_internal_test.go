package embedded

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/wire"
)

// When forwarding to the leader fails, a standby's console reports that the request may have taken
// effect only if the standby actually sent it (specification section 20).
func TestForwardErrorIsAmbiguousOnlyIfSent(t *testing.T) {
	leader, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, MaxPayload: 1024, NoSigs: true, NoLog: true})
	if err != nil {
		t.Fatal(err)
	}
	leader.Start()
	defer leader.Shutdown()
	if !leader.ReadyForConnections(time.Minute) {
		t.Fatal("the server does not start")
	}
	// Connect with the same options as a node.
	conn, err := nats.Connect(leader.ClientURL(), nats.ReconnectBufSize(-1), nats.MaxReconnects(-1))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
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
