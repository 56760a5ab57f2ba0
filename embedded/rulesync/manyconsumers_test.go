package rulesync

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A stream can be read by more users than the server's default consumer limit allows.
func TestConsumersMayExceedServerDefault(t *testing.T) {
	tiertest.System(t)
	srv := testkit.StartNATS(t, &server.Options{DontListen: true, JetStream: true, StoreDir: t.TempDir()})
	js := srv.ConnectJetStream(jetstream.WithDefaultTimeout(time.Minute))
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage}); err != nil {
		t.Fatal(err)
	}
	want := make([]jetstream.ConsumerConfig, server.JSDefaultMaxConsumersPerStream+1)
	for i := range want {
		want[i].Durable = fmt.Sprint("user-", i)
	}
	if err := setConsumers(t.Context(), js, provision.Load(t.TempDir(), slog.Default()), "S", "user-", want); err != nil {
		t.Fatal(err)
	}
}
