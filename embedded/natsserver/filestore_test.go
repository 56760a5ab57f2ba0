package natsserver

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

// BoundCaches can access the cache setting in the version of the NATS server that we build with,
// even for streams that were recovered at startup.
func TestBoundCachesShortensCacheExpiry(t *testing.T) {
	s := startServer(t)
	nc, err := s.Conn(t.Context(), Ledger)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, _ := jetstream.New(nc)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "EFFECTS", Subjects: []string{"effects.log"}}); err != nil {
		t.Fatal(err)
	}
	keeps := func(when string, want time.Duration, blockBytes uint64) {
		t.Helper()
		var got []time.Duration
		err := forEachFileStore(backendOf(s).nats.Load(), func(c *server.FileStoreConfig) {
			got = append(got, c.CacheExpire)
			if c.BlockSize != blockBytes {
				t.Errorf("%s: block size = %d, want %d", when, c.BlockSize, blockBytes)
			}
		})
		if err != nil || !slices.Equal(got, []time.Duration{want}) {
			t.Errorf("%s: %v, %v", when, got, err)
		}
	}
	keeps("server default", 10*time.Second, 8<<20)
	s.BoundCaches()
	keeps("bounded", blockCacheExpiry, maxBlockBytes)
	if err := s.Reopen(t.Context()); err != nil {
		t.Fatal(err)
	}
	keeps("after a restart", blockCacheExpiry, maxBlockBytes)
}

// PurgeThrough removes only one subject's older messages, and they stay removed after a restart.
func TestPurgeThroughKeepsOtherMessages(t *testing.T) {
	s := startServer(t)
	nc, err := s.Conn(t.Context(), Ledger)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, _ := jetstream.New(nc)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "Q", Subjects: []string{"effects.node.*"}, DenyPurge: true}); err != nil {
		t.Fatal(err)
	}
	for _, name := range "babaa" {
		if _, err := js.Publish(t.Context(), "effects.node."+string(name), nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(s.PurgeThrough("Q", "effects.node.a", 4), s.PurgeThrough("Q", "effects.node.b", 0), s.Reopen(t.Context())); err != nil {
		t.Fatal(err)
	}
	stores, err := listStores(backendOf(s).nats.Load())
	if err != nil {
		t.Fatal(err)
	}
	if state := stores["Q"].State(); state.Msgs != 3 || !slices.Equal(state.Deleted, []uint64{2, 4}) {
		t.Errorf("%d messages remain, without %v, want 3, without [2 4]", state.Msgs, state.Deleted)
	}
}
