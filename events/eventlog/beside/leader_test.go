package beside

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit"
)

// While a stream elects its leader, the servers receive a request but none replies. A node that joined
// the ledger at that moment must get an error, so that it tries again.
func TestAtLeaderGivesUpWithoutReply(t *testing.T) {
	conn := testkit.StartNATS(t, &server.Options{DontListen: true}).Connect()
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
