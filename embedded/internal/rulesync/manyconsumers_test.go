package rulesync

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/tiertest"
)

// A stream can be read by more users than the server's default consumer limit allows.
func TestConsumersMayExceedServerDefault(t *testing.T) {
	tiertest.System(t)
	srv, err := server.NewServer(&server.Options{DontListen: true, NoLog: true, NoSigs: true, JetStream: true, StoreDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	if !srv.ReadyForConnections(time.Minute) {
		t.Fatal("server not ready")
	}
	conn, err := nats.Connect("", nats.InProcessServer(srv), nats.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: jetstream.MemoryStorage}); err != nil {
		t.Fatal(err)
	}
	want := make([]jetstream.ConsumerConfig, server.JSDefaultMaxConsumersPerStream+1)
	for i := range want {
		want[i].Durable = fmt.Sprint("user-", i)
	}
	if err := setConsumers(t.Context(), js, "S", "user-", want); err != nil {
		t.Fatal(err)
	}
}
