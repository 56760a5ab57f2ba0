package embedded_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A producer's header stops the queue. The node reports that and repairs it, although it is restarted in
// the middle, and although all servers are killed before and after. Each request is sent once.
func TestStoppedQueueIsRepaired(t *testing.T) {
	tiertest.Soak(t)
	for _, hasFaults := range []bool{false, true} {
		t.Run(fmt.Sprint("faults=", hasFaults), func(t *testing.T) {
			t.Parallel()
			testQueueRepair(t, hasFaults)
		})
	}
}

func testQueueRepair(t *testing.T, hasFaults bool) {
	const requests = 50
	s := newService(t)
	r, servers := newClusterFixture(t, s)
	r.start()
	servers.awaitRouting(r)
	r.openTask("shop", 1_000_000)
	retryAcrossFailover(t, func(ctx context.Context) (wire.PauseReply, error) {
		return r.userClient("operator").Pause(ctx, wire.PauseRequest{Reason: "test"})
	})
	for i := range requests {
		r.enqueue("producer", newQueuedChargeRequest("r", i))
	}
	js := servers.connectJetStream(0)
	readQueue := func() (all []archive.Message) {
		eventually(t, "the queue can be read", func() bool {
			var err error
			all, err = intake.ReadQueue(t.Context(), js, 1)
			return err == nil
		})
		return all
	}
	killServers := func() {
		r.stop()
		for i := range servers.members {
			servers.kill(i)
		}
		for i := range servers.members {
			servers.start(i)
		}
		eventually(t, "a server accepts connections", func() bool {
			conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", servers.members[0].client))
			return err == nil && conn.Close() == nil
		})
		js = servers.connectJetStream(0)
		servers.leader(js)
		r.start()
	}
	isReported := func() bool {
		return r.countFindings("queue_stream") > 0
	}
	before, began := readQueue(), time.Now()
	if _, err := r.userClient("producer").Conn().RequestMsg(newStoppingRequest(), waitTimeout); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the status reports the queue", isReported)
	t.Log("reported after", time.Since(began), r.status().Troubles)
	if hasFaults {
		killServers()
		awaitNewQueue(t, js)
		r.stop()
		r.start()
	}
	queueUntilAcknowledged(t, r.userClient("producer"), requests)
	t.Log("repaired after", time.Since(began))
	eventually(t, "the report has ended", func() bool { return !isReported() })
	if hasFaults {
		killServers()
	}
	isSame := func(a, b archive.Message) bool {
		return a.Time == b.Time && a.Subject == b.Subject && slices.Equal(a.Data, b.Data)
	}
	if after := readQueue(); len(after) <= requests || !slices.EqualFunc(before, after[:requests], isSame) {
		t.Fatalf("the queue has %d requests, want the %d earlier ones unchanged, and then the new one", len(after), requests)
	}
	retryAcrossFailover(t, func(ctx context.Context) (wire.PauseReply, error) {
		return r.userClient("operator").Resume(ctx, wire.PauseRequest{})
	})
	r.awaitEmptyQueue()
	r.awaitIdle()
	s.checkSends(t, requests+1)
	log, err := eventlog.Attach(t.Context(), js, eventlog.Config{LedgerID: r.openHome().LedgerID()})
	if err != nil {
		t.Fatal(err)
	}
	next := 0
	for _, entry := range readAll(t, log) {
		for _, ev := range entry.Events {
			if ev.Type != events.TypePrepared {
				continue
			}
			if string(ev.CausalID) != fmt.Sprint(next) {
				t.Fatalf("step %s was decided, want %d", ev.CausalID, next)
			}
			next++
		}
	}
}

// The queue stops while requests are being published and decided, and the standby takes over during the
// repair. Each acknowledged request is sent once.
func TestBusyQueueIsRepairedAcrossAFailover(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const publishers, each = 8, 30
	s := newService(t)
	first, servers := newClusterFixture(t, s)
	first.opts.FailoverTimeout, first.opts.NATSURL = longFailoverTimeout, servers.url(0)
	first.start()
	servers.awaitRouting(first)
	first.openTask("shop", 1_000_000)
	servers.awaitPlacement(0)
	servers.join(first).start()
	producer, operator := dial(t, servers.urls(2), first.dir, "producer"), dial(t, servers.urls(2), first.dir, "operator")
	var publishing sync.WaitGroup
	for p := range publishers {
		publishing.Go(func() {
			for i := range each {
				if p == 0 && i == each/2 {
					producer.Conn().PublishMsg(newStoppingRequest())
				}
				queueUntilAcknowledged(t, producer, p*each+i)
			}
		})
	}
	awaitNewQueue(t, servers.connectJetStream(0))
	first.stop()
	publishing.Wait()
	eventually(t, "every request is settled", func() bool {
		status, err := operator.Status(t.Context())
		return err == nil && isQueueEmpty(status) && status.Effects[wire.StateSettled] == publishers*each
	})
	s.checkSends(t, publishers*each)
}

func newStoppingRequest() *nats.Msg {
	return &nats.Msg{Subject: wire.RequestsSubject("main", "producer"), Header: nats.Header{jetstream.ExpectedLastMsgIDHeader: {"stale"}}}
}

func awaitNewQueue(t *testing.T, js jetstream.JetStream) {
	eventually(t, "the new queue exists", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		stream, err := js.Stream(ctx, wire.RequestStream)
		return err == nil && stream.CachedInfo().Config.FirstSeq > 0
	})
}

func queueUntilAcknowledged(t *testing.T, producer *client.Client, step int) {
	eventually(t, "the queue accepts a request", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := producer.Queue(ctx, newQueuedChargeRequest("r", step))
		return err == nil
	})
}
