package placement

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A fakeCluster has only the log, on the servers a, b and c.
type fakeCluster struct {
	sync.Mutex
	server          Server
	leader, offline string
	created         int64
	lag             uint64
	isDamaged       bool
	isMoving        bool // as a server before 2.15 shows it
	desired         *jetstream.DesiredClusterInfo
	refusal         error
	moves           int
}

func (c *fakeCluster) Connected() Server {
	c.Lock()
	defer c.Unlock()
	return c.server
}

func (c *fakeCluster) Info(_ context.Context, stream string) (*jetstream.StreamInfo, error) {
	c.Lock()
	defer c.Unlock()
	if stream != wire.LogStream {
		return nil, jetstream.ErrStreamNotFound
	}
	cluster := &jetstream.ClusterInfo{Leader: c.leader, Desired: c.desired}
	for _, name := range []string{"a", "b", "c"} {
		if name != c.leader {
			cluster.Replicas = append(cluster.Replicas, &jetstream.PeerInfo{Name: name, Offline: name == c.offline, Lag: c.lag})
		}
	}
	if c.isMoving {
		cluster.Replicas = append(cluster.Replicas, &jetstream.PeerInfo{Name: "new"})
	}
	return &jetstream.StreamInfo{Config: jetstream.StreamConfig{Name: stream, Replicas: 3}, Created: time.Unix(c.created, 0), Cluster: cluster}, nil
}

func (c *fakeCluster) Move(_ context.Context, _, server string) error {
	c.Lock()
	defer c.Unlock()
	c.moves++
	if c.refusal == nil {
		c.leader = server
	}
	return c.refusal
}

func (c *fakeCluster) isIntact(context.Context, string) bool {
	c.Lock()
	defer c.Unlock()
	return !c.isDamaged
}

// Invariants P2 to P4.
func TestLeaderIsMovedOnlyForAReason(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		c := &fakeCluster{server: Server{"a", "1"}, leader: "b"}
		go Run(t.Context(), Config{Cluster: c, IsIntact: c.isIntact, Logger: slog.New(slog.DiscardHandler)})
		for _, step := range []struct {
			event  string
			change func()
			leader string
			moves  int
		}{
			{"the replica is damaged", func() { c.isDamaged = true }, "b", 0},
			{"it is catching up", func() { c.isDamaged, c.lag = false, 10_000 }, "b", 0},
			{"an operator moves the stream", func() { c.lag, c.desired = 1, &jetstream.DesiredClusterInfo{} }, "b", 0},
			{"an older server moves the stream", func() { c.desired, c.isMoving = nil, true }, "b", 0},
			{"the move has ended", func() { c.isMoving = false }, "a", 1},
			{"an operator moves the leader", func() { c.leader = "c" }, "c", 0},
			{"the operator moves it again", func() { c.leader = "b" }, "b", 0},
			{"that server is lost", func() { c.leader, c.offline = "c", "b" }, "a", 1},
			{"the node's server is cut off", func() { c.leader, c.offline = "", "" }, "", 0},
			{"it is back", func() { c.leader = "c" }, "a", 1},
			{"it restarts", func() { c.leader, c.server.ID = "c", "2" }, "a", 1},
			{"the stream is created again", func() { c.leader, c.created = "c", 1 }, "a", 1},
			{"the node's server has no replica", func() { c.server = Server{"d", "3"} }, "a", 0},
			{"moves are refused", func() { c.server, c.refusal = Server{"b", "4"}, errors.New("no permission") }, "a", maxFailures},
			{"nothing changes", func() {}, "a", 0},
		} {
			c.Lock()
			c.moves = 0
			step.change()
			c.Unlock()
			time.Sleep(45 * time.Second)
			synctest.Wait()
			c.Lock()
			if c.leader != step.leader || c.moves != step.moves {
				t.Errorf("%s: leader = %q after %d moves, want %q after %d", step.event, c.leader, c.moves, step.leader, step.moves)
			}
			c.Unlock()
		}
	})
}
