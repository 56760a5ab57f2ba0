package eventlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If one server is missing an entry but another server has it, the log is still trusted, even if
// the damaged server is the leader. CheckReplicas identifies the damaged server (invariant L5).
func TestDamagedReplicaIsToleratedAndIdentified(t *testing.T) {
	tiertest.Soak(t)
	const last, damaged = 60, 30
	c := startCluster(t)
	cfg := Config{LedgerID: testLedgerID, Replicas: 3}
	log := createLog(t, c.URLs(), cfg)
	want := newTestEntries(last, "a", 0)
	appendAll(t, log, want)
	check := func() (bad []Replica) {
		await(t, "check of all replicas", func() bool {
			all, err := log.CheckReplicas(testContext(t), ReplicaCheck{Contents: true})
			unchecked := err != nil || len(all) != 3 || slices.ContainsFunc(all, func(r Replica) bool { return !r.Checked })
			bad = slices.DeleteFunc(all, func(r Replica) bool { return r.Damage == "" })
			return !unchecked
		})
		return bad
	}
	if bad := check(); len(bad) > 0 {
		t.Fatalf("damage in an intact cluster: %v", bad)
	}

	victim := (awaitLeader(t, c) + 1) % 3
	name := c[victim].Options.ServerName
	c[victim].Stop()
	file := filepath.Join(messageDir(c[victim].Options.StoreDir), "1.blk")
	block, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	block[bytes.Index(block, want[damaged-1].Body)+20] ^= 1
	if err := os.WriteFile(file, block, 0o600); err != nil {
		t.Fatal(err)
	}
	c[victim].Restart()
	if bad := check(); len(bad) != 1 || bad[0].Server != name || !bytes.HasSuffix([]byte(bad[0].Damage), fmt.Appendf(nil, " %d", damaged)) {
		t.Fatalf("got %v, want entry %d of %s", bad, damaged, name)
	}

	js := connect(t, c[victim].ClientURL())
	readsAll := func() {
		t.Helper()
		var got []events.Stored
		await(t, "complete read", func() bool {
			reader, err := Attach(testContext(t), js, cfg)
			if err == nil {
				got, err = readAll(testContext(t), reader, 7)
			}
			if err != nil && !errors.Is(err, ErrUnavailable) {
				t.Fatal(err)
			}
			return err == nil
		})
		wantEntries(t, got, want)
	}
	await(t, "direct get from the damaged server", func() bool {
		reader, err := Attach(testContext(t), js, cfg)
		if err != nil {
			return false
		}
		msgs, err := reader.fetch(testContext(t), damaged-1, 2)
		return err == nil && (len(msgs) < 2 || msgs[1].seq != damaged)
	})
	readsAll()

	await(t, "leadership of the damaged server", func() bool {
		if c[victim].JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, wire.LogStream) {
			return true
		}
		_, _ = js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+wire.LogStream, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, name), defaultAckWait)
		return false
	})
	readsAll()
}

// unreliableStream loses the request for its first consumer, and then its second consumer.
type unreliableStream struct {
	jetstream.Stream
	requests int
}

func (s *unreliableStream) CreateConsumer(ctx context.Context, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	s.requests++
	if s.requests == 1 {
		return nil, context.DeadlineExceeded
	}
	consumer, err := s.Stream.CreateConsumer(ctx, cfg)
	if err == nil && s.requests == 2 {
		err = s.DeleteConsumer(ctx, consumer.CachedInfo().Name)
	}
	return consumer, err
}

func TestLostConsumerDoesNotBlameAReplica(t *testing.T) {
	tiertest.System(t)
	log := createLog(t, startCluster(t).URLs(), Config{LedgerID: testLedgerID, Replicas: 3})
	appendAll(t, log, newTestEntries(3, "a", 0))
	log.stream = &unreliableStream{Stream: log.stream}
	all, err := log.CheckReplicas(testContext(t), ReplicaCheck{Contents: true})
	if len(all) != 3 || slices.ContainsFunc(all, func(r Replica) bool { return !r.Checked || r.Damage != "" }) {
		t.Errorf("replicas = %+v, %v, want three intact ones", all, err)
	}
}
