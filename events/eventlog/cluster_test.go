package eventlog

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func startCluster(t *testing.T) testkit.Cluster {
	t.Helper()
	return testkit.StartCluster(t, &server.Options{SyncAlways: true, JetStreamMaxStore: 2 << 30, JetStreamMaxMemory: 64 << 20})
}

// awaitLeader returns the index of the server that leads the log's stream.
func awaitLeader(t *testing.T, c testkit.Cluster) int {
	found := -1
	await(t, "a leader of the log", func() bool {
		for i, srv := range c {
			if srv.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, wire.LogStream) {
				found = i
			}
		}
		return found >= 0
	})
	return found
}

// This test restarts the leader of a three-replica stream while several writers race to append, and
// checks that invariants L1, L2 and L3 still hold.
func TestRacingAppendsSurviveLeaderRestart(t *testing.T) {
	tiertest.System(t)
	const last = 120
	c := startCluster(t)
	cfg := Config{LedgerID: testLedgerID, Replicas: 3, AckWait: 500 * time.Millisecond}
	writers := []*Stream{createLog(t, c.URLs(), cfg)}
	for range 2 {
		s, err := Attach(testContext(t), connect(t, c.URLs()), cfg)
		if err != nil {
			t.Fatal(err)
		}
		writers = append(writers, s)
	}
	var won [last + 1]atomic.Int32
	var tailed []events.Stored
	half := make(chan struct{})
	group, ctx := errgroup.WithContext(testContext(t))
	group.Go(func() error {
		err := writers[0].Tail(ctx, 1, events.ZeroDigest, func(e events.Stored) error {
			tailed = append(tailed, e)
			switch e.Seq {
			case last / 2:
				close(half)
			case last:
				return errStopTailing
			}
			return nil
		})
		if errors.Is(err, errStopTailing) {
			return nil
		}
		return err
	})
	for w, s := range writers {
		group.Go(func() error { return raceAppends(ctx, s, string(rune('a'+w)), last, &won) })
	}
	select {
	case <-half:
		c[awaitLeader(t, c)].Restart()
	case <-ctx.Done():
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	var all []events.Stored
	await(t, "the cluster answers direct gets again", func() bool {
		var err error
		if all, err = readAll(testContext(t), writers[0], 7); err != nil && !errors.Is(err, ErrUnavailable) {
			t.Fatal(err)
		}
		return err == nil
	})
	wantEntries(t, all, tailed)
	for _, e := range tailed {
		if n := won[e.Seq].Load(); n != 1 {
			t.Fatalf("entry %d has %d winners", e.Seq, n)
		}
	}
	await(t, "reply from the leader", func() bool {
		_, there, err := writers[0].getFromLeader(testContext(t), last+1)
		if err == nil {
			_, err = Seen(testContext(t), writers[0], last)
		}
		if there || err != nil && !errors.Is(err, ErrUnavailable) {
			t.Fatal(there, err)
		}
		return err == nil
	})
}
