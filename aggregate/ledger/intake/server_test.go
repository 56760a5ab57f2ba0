package intake

import (
	"log/slog"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit"
)

var discardLogger = slog.New(slog.DiscardHandler)

// startServer starts a real NATS server and creates the request and denial streams on it.
func startServer(t *testing.T, c Config) jetstream.JetStream {
	t.Helper()
	srv := testkit.StartNATS(t, &server.Options{JetStream: true, StoreDir: t.TempDir()})
	js := srv.ConnectJetStream()
	if err := Create(t.Context(), js, c); err != nil {
		t.Fatal(err)
	}
	return js
}
