package safeguard

import (
	"context"
	"log/slog"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/eventlog"
)

// NewUnguardedWriter returns a function that updates a backup directory without comparing any marks.
func NewUnguardedWriter(dir string, log *eventlog.Stream, js jetstream.JetStream, state *aggregate.State) func(context.Context) error {
	b := &Backup{dir: dir, logger: slog.New(slog.DiscardHandler), log: log, js: js,
		state: func() *aggregate.State { return state }, updateKeyring: func(context.Context) {}}
	return b.write
}
