package intake

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

const mib = 1 << 20

// The stream's limits are updated to match the configuration, and lowering the limits does not
// remove any queued requests.
func TestStreamLimitsMatchConfig(t *testing.T) {
	large, small := Config{RequestBytes: 64 * mib, RecordBytes: 16 << 10}, Config{RequestBytes: mib, RecordBytes: 4 << 10}
	js := startServer(t, large)
	body := strings.Repeat("x", 8<<10)
	// This many requests exceed both the per-principal limit and the total limit of the `small`
	// configuration.
	const kept = 300
	for n := range kept {
		if _, err := js.Publish(t.Context(), wire.RequestsSubject("main", "p"), []byte(body)); err != nil {
			t.Fatal(n, err)
		}
	}
	for _, c := range []Config{small, large, small} {
		if off := beside.Attach(t.Context(), js, c.RequestStream(), discardLogger).Off(); off != "" {
			t.Fatal(off)
		}
		s, err := js.Stream(t.Context(), wire.RequestStream)
		if err != nil {
			t.Fatal(err)
		}
		if i := s.CachedInfo(); i.State.Msgs != kept || i.Config.MaxBytes != c.RequestBytes {
			t.Fatalf("%d messages in at most %d bytes, want %d in %d", i.State.Msgs, i.Config.MaxBytes, kept, c.RequestBytes)
		}
	}
	if _, err := js.Publish(t.Context(), wire.RequestsSubject("main", "p"), nil); err == nil {
		t.Error("the stream accepted a request beyond its limits")
	}
}

// A single principal cannot fill more than its share of the queue.
func TestPerPrincipalQueueLimit(t *testing.T) {
	c := Config{RequestBytes: 4 * mib, RecordBytes: 16 << 10}
	js := startServer(t, c)
	largest := strings.Repeat("x", int(c.RequestStream().MaxMsgSize))
	for _, p := range []string{"a", "b", "c"} {
		n := 0
		for ; ; n++ {
			if _, err := js.Publish(t.Context(), "effects.requests.main."+p, []byte(largest)); err != nil {
				break
			}
		}
		if used := n * len(largest); used > 4*mib/queueShares || used < 4*mib/queueShares-2*len(largest) {
			t.Errorf("%s kept %d bytes", p, used)
		}
	}
	if _, err := js.Publish(t.Context(), "effects.requests.main.d", []byte(largest)); err != nil {
		t.Error(err)
	}
}

// The intake refuses to use a stream that is configured in a way that could silently lose requests.
func TestUnsafeStreamsAreRejected(t *testing.T) {
	for what, weaken := range map[string]func(*jetstream.StreamConfig){
		"discards":  func(c *jetstream.StreamConfig) { c.Discard, c.DiscardNewPerSubject = jetstream.DiscardOld, false },
		"ages":      func(c *jetstream.StreamConfig) { c.MaxAge = 1e12 },
		"unbounded": func(c *jetstream.StreamConfig) { c.MaxBytes = -1 },
		"memory":    func(c *jetstream.StreamConfig) { c.Storage = jetstream.MemoryStorage },
		"kept":      func(c *jetstream.StreamConfig) { c.Retention = jetstream.LimitsPolicy },
		"wider":     func(c *jetstream.StreamConfig) { c.Subjects = []string{"effects.requests.>"} },
		"dedupes":   func(c *jetstream.StreamConfig) { c.Duplicates = 1e11 },
		"displaces": func(c *jetstream.StreamConfig) { c.DiscardNewPerSubject = false },
		"retains":   func(c *jetstream.StreamConfig) { c.DenyDelete = true },
		"missing":   nil,
	} {
		t.Run(what, func(t *testing.T) {
			js := startServer(t, Config{})
			if err := js.DeleteStream(t.Context(), wire.RequestStream); err != nil {
				t.Fatal(err)
			}
			if weaken != nil {
				c := Config{}.RequestStream()
				weaken(&c)
				if _, err := js.CreateStream(t.Context(), c); err != nil {
					t.Fatal(err)
				}
			}
			d := NewDenials(t.Context(), js, Config{}, nil, discardLogger)
			if i := New(t.Context(), js, Config{}, nil, d, discardLogger); d.Off() != "" || i.Off() == "" {
				t.Errorf("denials %q, requests %q", d.Off(), i.Off())
			}
		})
	}
}

// Any node can raise the share, and none lowers it, because the server would delete requests.
func TestShareIsOnlyRaised(t *testing.T) {
	js := startServer(t, Config{QueuedPerPrincipal: 3})
	wantShare := func(c Config, want int64) {
		t.Helper()
		beside.Attach(t.Context(), js, c.RequestStream(), discardLogger)
		s, err := js.Stream(t.Context(), wire.RequestStream)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.CachedInfo().Config.MaxMsgsPerSubject; got != want {
			t.Errorf("share with %+v = %d, want %d", c, got, want)
		}
	}
	wantShare(Config{QueuedPerPrincipal: 2}, 3)
	wantShare(Config{RequestBytes: beside.AsItIs}, 3)
	wantShare(Config{RequestBytes: beside.AsItIs, QueuedPerPrincipal: 5}, 5)
	wantShare(Config{}, 819)
	wantShare(Config{QueuedPerPrincipal: 20_000}, 20_000)
	wantShare(Config{}, 20_000)
	unlimited := Config{}.RequestStream()
	unlimited.MaxMsgsPerSubject, unlimited.DiscardNewPerSubject = -1, false
	if _, err := js.UpdateStream(t.Context(), unlimited); err != nil {
		t.Fatal(err)
	}
	wantShare(Config{}, -1)
}
