package clustertest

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
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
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
	s := testnode.NewService(t)
	r, servers := testnode.NewClusterFixture(t, s)
	r.Start()
	servers.AwaitRouting(r)
	r.OpenTask("shop", 1_000_000)
	testnode.RetryAcrossFailover(t, func(ctx context.Context) (wire.PauseReply, error) {
		return r.UserClient("operator").Pause(ctx, wire.PauseRequest{Reason: "test"})
	})
	for i := range requests {
		r.Enqueue("producer", testnode.NewQueuedChargeRequest("r", i))
	}
	js := servers.ConnectJetStream(0)
	readQueue := func() (all []archive.Message) {
		testnode.Eventually(t, "the queue can be read", func() bool {
			var err error
			all, err = intake.ReadQueue(t.Context(), js, 1)
			return err == nil
		})
		return all
	}
	killServers := func() {
		r.Stop()
		for i := range servers.Members {
			servers.Kill(i)
		}
		for i := range servers.Members {
			servers.Start(i)
		}
		testnode.Eventually(t, "a server accepts connections", func() bool {
			conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", servers.Members[0].Client))
			return err == nil && conn.Close() == nil
		})
		js = servers.ConnectJetStream(0)
		servers.Leader(js)
		r.Start()
	}
	isReported := func() bool {
		return r.CountFindings("queue_stream") > 0
	}
	before, began := readQueue(), time.Now()
	if _, err := r.UserClient("producer").Conn().RequestMsg(newStoppingRequest(), testnode.WaitTimeout); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the status reports the queue", isReported)
	t.Log("reported after", time.Since(began), r.Status().Troubles)
	if hasFaults {
		killServers()
		awaitNewQueue(t, js)
		r.Stop()
		r.Start()
	}
	queueUntilAcknowledged(t, r.UserClient("producer"), requests)
	t.Log("repaired after", time.Since(began))
	testnode.Eventually(t, "the report has ended", func() bool { return !isReported() })
	if hasFaults {
		killServers()
	}
	isSame := func(a, b archive.Message) bool {
		return a.Time == b.Time && a.Subject == b.Subject && slices.Equal(a.Data, b.Data)
	}
	if after := readQueue(); len(after) <= requests || !slices.EqualFunc(before, after[:requests], isSame) {
		t.Fatalf("the queue has %d requests, want the %d earlier ones unchanged, and then the new one", len(after), requests)
	}
	testnode.RetryAcrossFailover(t, func(ctx context.Context) (wire.PauseReply, error) {
		return r.UserClient("operator").Resume(ctx, wire.PauseRequest{})
	})
	r.AwaitEmptyQueue()
	r.AwaitIdle()
	s.CheckSends(t, requests+1)
	log, err := eventlog.Attach(t.Context(), js, eventlog.Config{LedgerID: r.OpenHome().LedgerID()})
	if err != nil {
		t.Fatal(err)
	}
	next := 0
	for _, entry := range testnode.ReadAll(t, log) {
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
	s := testnode.NewService(t)
	first, servers := testnode.NewClusterFixture(t, s)
	first.Opts.FailoverTimeout, first.Opts.NATSURL = testnode.LongFailoverTimeout, servers.URL(0)
	first.Start()
	servers.AwaitRouting(first)
	first.OpenTask("shop", 1_000_000)
	awaitPlacement(servers, 0)
	join(servers, first).Start()
	producer, operator := testnode.Dial(t, servers.URLs(2), first.Dir, "producer"), testnode.Dial(t, servers.URLs(2), first.Dir, "operator")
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
	awaitNewQueue(t, servers.ConnectJetStream(0))
	first.Stop()
	publishing.Wait()
	testnode.Eventually(t, "every request is settled", func() bool {
		status, err := operator.Status(t.Context())
		return err == nil && testnode.IsQueueEmpty(status) && status.Effects[wire.StateSettled] == publishers*each
	})
	s.CheckSends(t, publishers*each)
}

func newStoppingRequest() *nats.Msg {
	return &nats.Msg{Subject: wire.RequestsSubject("main", "producer"), Header: nats.Header{jetstream.ExpectedLastMsgIDHeader: {"stale"}}}
}

func awaitNewQueue(t *testing.T, js jetstream.JetStream) {
	testnode.Eventually(t, "the new queue exists", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		stream, err := js.Stream(ctx, wire.RequestStream)
		return err == nil && stream.CachedInfo().Config.FirstSeq > 0
	})
}

func queueUntilAcknowledged(t *testing.T, producer *client.Client, step int) {
	testnode.Eventually(t, "the queue accepts a request", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := producer.Queue(ctx, testnode.NewQueuedChargeRequest("r", step))
		return err == nil
	})
}
