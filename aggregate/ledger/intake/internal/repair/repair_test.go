//go:build system || soak

package repair

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00"

// newRepairer returns a repairer that hardly waits for an election.
func (c *cluster) newRepairer() *Repairer {
	return &Repairer{JS: c.js, Log: slog.New(slog.DiscardHandler), Report: func(string) {}, afterStep: func(string) {},
		timing: timing{lease: 500 * time.Millisecond},
		Deny: func(_ context.Context, all []*Request) error {
			c.Errorf("%d requests were denied, want none", len(all))
			return nil
		}}
}

// publishRaw publishes a request with headers that no client library would send.
func (c *cluster) publishRaw(header, body string) {
	conn, err := net.Dial("tcp", c.servers[0].Addr().String())
	c.check(err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "CONNECT {\"headers\":true}\r\nSUB ack 1\r\nHPUB effects.requests.main.raw ack %d %d\r\n%s%s\r\n", len(header), len(header+body), header, body)
	for lines := bufio.NewScanner(conn); !strings.Contains(lines.Text(), `"seq"`); {
		if !lines.Scan() {
			c.Fatalf("publish with %q: %v, want an acknowledgement", header, lines.Err())
		}
	}
}

// fill fills the queue to its limit, with gaps and misleading headers, and returns its requests.
func (c *cluster) fill() []string {
	_, err := c.js.Publish(c.Context(), wire.RequestPrefix+"main.a", make([]byte, queueConfig.MaxMsgSize))
	c.check(err)
	const forged = "NATS/1.0\r\nNats-Subject: effects.requests.main.a\r\nNats-Sequence: 900\r\nNats-Last-Sequence: 0\r\n" +
		"Nats-Time-Stamp: 2001-01-01T00:00:00Z\r\nEffectd-Origin: 1 1 effects.requests.main.a\r\n\r\n"
	c.publishRaw(forged, "forged")
	c.publishRaw(forged+"hides: the rest\r\n\r\n", "hidden")
	c.publishRaw("NATS/1.0\r\nno colon\r\n\r\n", "malformed")
	c.publishRaw("NATS/1.0\r\nStatus: 404\r\nNats-Msg-Id: 1\r\n\r\n", "")
	c.publishRaw("NATS/1.0\r\nNats-Expected-Stream: EFFECT_REQUESTS\r\nNats-Expected-Last-Msg-Id: 1\r\n\r\n", "expects")
	for i := 0; err == nil; i++ {
		_, err = c.js.PublishMsg(c.Context(), &nats.Msg{Subject: fmt.Sprint(wire.RequestPrefix, "main.p", i%3), Data: fmt.Append(nil, i),
			Header: nats.Header{"traceparent": {traceparent}}})
	}
	all := c.requests()
	c.remove(10, 11, uint64(len(all)))
	all = c.requests()
	if len(all) <= batchRequests || !strings.HasPrefix(all[1], "2 effects.requests.main.raw ") {
		c.Fatalf("the queue has %q, want more than a batch, and no forged origin", all)
	}
	return all
}

func (c *cluster) remove(seqs ...uint64) {
	stream, err := c.js.Stream(c.Context(), wire.RequestStream)
	c.check(err)
	for _, seq := range seqs {
		c.check(stream.DeleteMsg(c.Context(), seq))
	}
}

// requests describes everything that a repair must keep.
func (c *cluster) requests() (all []string) {
	for next := uint64(1); ; {
		m, err := Get(c.Context(), c.js, beside.Request{Seq: next, NextFor: wire.RequestPrefix + "*.*"})
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return all
		}
		c.check(err)
		all, next = append(all, fmt.Sprintf("%d %s %v %s %q", m.AckedSeq, m.Subject, m.Time, m.Header.Get("traceparent"), m.Data)), m.Sequence+1
	}
}

func (c *cluster) awaitQueue(what string, isTrue func(*jetstream.StreamInfo) bool) {
	c.Helper()
	c.await(what, func() bool {
		ctx, cancel := context.WithTimeout(c.Context(), 500*time.Millisecond)
		defer cancel()
		queue, _ := lookUp(ctx, c.js, wire.RequestStream)
		return queue != nil && isTrue(queue)
	})
}

func (c *cluster) repair(r *Repairer) {
	c.await("the end of the repair", func() bool {
		err := r.pass(c.Context())
		c.Log("pass:", err)
		return err == nil
	})
}

// wantRepaired checks that the queue has these requests, and accepts another after them.
func (c *cluster) wantRepaired(want []string) {
	c.Helper()
	c.awaitQueue("a queue in service", isInService)
	c.awaitLeaders()
	ack, err := c.js.Publish(c.Context(), wire.RequestPrefix+"main.a", nil)
	c.check(err)
	c.remove(ack.Sequence)
	if got := c.requests(); !slices.Equal(got, want) {
		c.Fatalf("the queue has %d requests, want these %d:\n%.120q\ngot:\n%.120q", len(got), len(want), want, got)
	}
	if saved, err := lookUpCopy(c.Context(), c.js); saved != nil || err != nil {
		c.Fatalf("copy = %+v (%v), want none", saved, err)
	}
}

// A new leader takes over after each step. No request is lost or changed, and no producer gets ahead of
// the saved requests (invariants R2 to R6).
func TestCrashAfterEachStep(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	c := startCluster(t)
	want := c.fill()
	c.stopQueue()
	var steps []string
	c.await("the end of the repair", func() bool {
		ctx, crash := context.WithCancel(t.Context())
		defer crash()
		r := c.newRepairer()
		r.afterStep = func(name string) {
			if slices.Contains(steps, name) {
				return
			}
			steps = append(steps, name)
			crash()
			if !strings.HasSuffix(name, " "+wire.RequestStream) {
				return
			}
			if s, err := Inspect(t.Context(), c.js); strings.HasPrefix(name, "copied") && s != (State{HasCopy: true, IsCopyComplete: true}) {
				t.Errorf("%s: state = %+v (%v), want a closed queue and a complete copy", name, s, err)
			}
			if _, err := c.js.Conn().Request(wire.RequestPrefix+"main.a", nil, time.Second); err == nil {
				t.Errorf("%s: the queue replied to a producer, want it closed", name)
			}
			if strings.HasPrefix(name, "copied") && !errors.Is(CheckWhole(t.Context(), c.js), ErrUnderway) {
				t.Errorf("%s: the queue counts as whole, want %v", name, ErrUnderway)
			}
		}
		err := r.pass(ctx)
		t.Log(len(steps), err)
		return err == nil
	})
	c.wantRepaired(want)
	if !slices.Contains(steps, "copied a batch to "+wire.RequestStream) {
		t.Errorf("steps = %q, want a crash during the refill", steps)
	}
}

// Two nodes repair at once, and do so again when the new queue stops (invariants R5 to R7).
func TestTwoNodesRepairTwice(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	c := startCluster(t)
	want := c.fill()
	for range 2 {
		c.stopQueue()
		var nodes sync.WaitGroup
		for range 2 {
			nodes.Go(func() { c.repair(c.newRepairer()) })
		}
		nodes.Wait()
		c.wantRepaired(want)
	}
}

// The repair waits for an absent server, and does not bring back the requests whose removal that server
// has missed. Restarts before and after the repair lose nothing (invariants R1 and R2).
func TestRepairWithLaggingAndRestartedServers(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	c := startCluster(t)
	c.fill()
	c.servers[2].Stop()
	c.awaitQueue("another leader", func(q *jetstream.StreamInfo) bool { return isInService(q) && q.Cluster.Leader != "s2" })
	c.servers.AwaitMetaLeader(2)
	c.remove(20, 21, 22, 23)
	_, err := c.js.Publish(t.Context(), wire.RequestPrefix+"main.a", []byte("late"))
	c.check(err)
	want := c.requests()
	c.stopQueue()
	r := c.newRepairer()
	r.timing = defaultTiming
	if err := r.pass(t.Context()); err == nil || !strings.Contains(err.Error(), "s2") {
		t.Fatalf("error = %v, want one that names the absent server", err)
	}
	c.restartAll()
	c.awaitQueue("a queue without a leader", isLeaderless)
	c.repair(r)
	c.wantRepaired(want)
	c.restartAll()
	c.wantRepaired(want)
}

// A queue that has merely lost its quorum stays the same stream (invariant R1).
func TestQueueWithoutQuorumIsKept(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	c := startCluster(t)
	want := c.fill()
	c.servers[1].Stop()
	c.servers[2].Stop()
	c.awaitQueue("a queue without a leader", isLeaderless)
	r := c.newRepairer()
	r.timing = defaultTiming
	r.afterStep = func(name string) {
		if name != "opened" {
			t.Errorf("step %q, want the stream to be left alone", name)
		}
	}
	if err := r.pass(t.Context()); err == nil {
		t.Fatal("the pass succeeded, want an error")
	}
	c.servers[1].Restart()
	c.servers[2].Restart()
	c.repair(r)
	c.wantRepaired(want)
}

// If somebody else creates the queue during a repair, the saved requests are denied (invariant R3).
func TestRequestsAreDeniedIfARecoveryIntervenes(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	c := startCluster(t)
	want, denied := len(c.fill()), 0
	c.stopQueue()
	r := c.newRepairer()
	r.Deny = func(_ context.Context, all []*Request) error { denied += len(all); return nil }
	r.afterStep = func(name string) {
		if name == "deleted "+wire.RequestStream {
			_, err := c.js.CreateStream(t.Context(), queueConfig)
			c.check(err)
		}
	}
	c.repair(r)
	if c.wantRepaired(nil); denied != want {
		t.Errorf("%d requests were denied, want %d", denied, want)
	}
}

// Whichever permission is missing, the error names it, and the repair goes on once it has been granted.
func TestMissingPermissionIsNamed(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	c := startCluster(t)
	want := c.fill()
	c.stopQueue()
	for _, subject := range neededSubjects {
		r := c.newRepairer()
		r.JS = c.connect(nats.UserInfo(subject, ""))
		c.await("an error that names "+subject, func() bool {
			err := r.pass(t.Context())
			if err == nil {
				t.Fatalf("the repair succeeded without %s, want an error", subject)
			}
			return strings.Contains(err.Error(), subject+":")
		})
	}
	c.repair(c.newRepairer())
	c.wantRepaired(want)
}

func TestEmptyQueueIsRepaired(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	c := startCluster(t)
	c.stopQueue()
	c.repair(c.newRepairer())
	c.wantRepaired(nil)
}
