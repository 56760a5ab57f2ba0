package embedded

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/events/testkit"
)

func TestOnlyADeletedConsumerCountsAsRecreated(t *testing.T) {
	js := testkit.StartNATS(t, &server.Options{DontListen: true, JetStream: true, StoreDir: t.TempDir()}).ConnectJetStream()
	deleteConsumer := func(stream string) error { return js.DeleteConsumer(t.Context(), stream, "c") }
	for stream, c := range map[string]struct {
		change        func(r *provision.Registry, stream string) error
		nextOwner     string
		wantRecreated bool
	}{
		"unchanged":  {func(*provision.Registry, string) error { return nil }, "ann", false},
		"reassigned": {func(*provision.Registry, string) error { return nil }, "bob", false},
		"deleted":    {func(_ *provision.Registry, s string) error { return deleteConsumer(s) }, "ann", true},
		"inherited":  {func(_ *provision.Registry, s string) error { return deleteConsumer(s) }, "bob", false},
		"rebuilt":    {func(_ *provision.Registry, s string) error { return js.DeleteStream(t.Context(), s) }, "ann", false},
		"unwanted": {func(r *provision.Registry, s string) error {
			r.Forget(s, func(string) bool { return true })
			return deleteConsumer(s)
		}, "ann", false},
	} {
		dir := t.TempDir()
		provide := func(r *provision.Registry, owner string) error {
			s, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: stream, Storage: jetstream.MemoryStorage})
			if err == nil {
				_, err = r.Provide(t.Context(), s, jetstream.ConsumerConfig{Durable: "c", Metadata: map[string]string{provision.OwnerKey: owner}})
			}
			return err
		}
		first := provision.Load(dir, slog.Default())
		err := errors.Join(provide(first, "ann"), c.change(first, stream))
		first.Save()
		// The node restarts, and then another node updates the consumer.
		restarted, other := provision.Load(dir, slog.Default()), provision.Load(t.TempDir(), slog.Default())
		if err := errors.Join(err, provide(restarted, c.nextOwner), provide(other, c.nextOwner)); err != nil {
			t.Fatalf("%s: %v", stream, err)
		}
		found, err := other.Inspect(t.Context(), js, stream)
		if got := len(found.Recreated) > 0; err != nil || got != c.wantRecreated || len(found.Missing) > 0 {
			t.Errorf("%s: inspection = %+v, %v; want recreated = %t, and none missing", stream, found, err, c.wantRecreated)
		}
	}
}
