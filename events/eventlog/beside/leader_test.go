package beside

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// While a stream elects its leader, the servers receive a request but none replies. A node that joined
// the ledger at that moment must get an error, so that it tries again.
func TestAtLeaderGivesUpWithoutReply(t *testing.T) {
	s, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	defer s.Shutdown()
	conn, err := nats.Connect("", nats.InProcessServer(s))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, subscribeErr := conn.SubscribeSync("$JS.API.>")
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Millisecond))
	if err := errors.Join(subscribeErr, err); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(time.Minute, cancel).Stop()
	if _, err := AtLeader(ctx, js, "S", Request{Seq: 1}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error = %v, want %v", err, context.DeadlineExceeded)
	}
}
