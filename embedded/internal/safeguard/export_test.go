package safeguard

import (
	"context"
	"log/slog"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/eventlog"
)

// NewUnguardedWriter returns a function that updates and checks a backup directory without comparing
// any marks. It calls `meanwhile`, which may be nil, with a plain update before it replaces the payloads.
func NewUnguardedWriter(dir string, log *eventlog.Stream, js jetstream.JetStream, state *aggregate.State,
	meanwhile func(update func() error) error) func(context.Context) error {
	b := &Backup{dir: dir, logger: slog.New(slog.DiscardHandler), log: log, js: js, payloads: payloadStream{js},
		state: func() *aggregate.State { return state }, keys: noKeys{}}
	update := func(ctx context.Context) error {
		b.writing.Lock()
		defer b.writing.Unlock()
		return b.write(ctx)
	}
	return func(ctx context.Context) error {
		if err := update(ctx); err != nil {
			return err
		}
		if meanwhile == nil {
			return b.checkFiles(ctx, update)
		}
		return b.checkFiles(ctx, func(ctx context.Context) error { return meanwhile(func() error { return update(ctx) }) })
	}
}

type noKeys struct{ Keys }

func (noKeys) Update(context.Context) {}
func (noKeys) HasKeyring() bool       { return false }
