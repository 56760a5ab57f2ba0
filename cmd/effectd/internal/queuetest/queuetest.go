// Package queuetest prepares a request queue that a test can fill quickly.
package queuetest

import (
	"context"
	"log/slog"
	"os"
	"regexp"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
)

// ComputedShare is the number of requests that a producer can queue without `queued_per_principal`.
const ComputedShare = 819

// UseComputedShare gives a stopped ledger the queue and the settings of a ledger that predates
// `queued_per_principal`.
func UseComputedShare(t *testing.T, dir string) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	h, err := home.Open(dir, "")
	check(err)
	settings, err := os.ReadFile(h.ConfigFile())
	check(err)
	check(os.WriteFile(h.ConfigFile(), regexp.MustCompile(`(?m)^queued_per_principal:.*`).ReplaceAll(settings, nil), 0o600))
	server, err := natsserver.Start(t.Context(), natsserver.Options{StoreDir: h.NATSDir(), Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer func() { check(server.Shutdown(context.Background())) }()
	conn, err := server.Conn(t.Context(), natsserver.Ledger)
	check(err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	check(err)
	_, err = js.UpdateStream(t.Context(), intake.Config{}.RequestStream())
	check(err)
}
