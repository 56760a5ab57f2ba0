package natsserver

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nats.go/micro"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An executor can subscribe only to its own operations, and only in the shared queue group. It is
// allowed to reply to the dispatcher.
func TestExecutorServesOnlyItsOwnOperations(t *testing.T) {
	one := newTestUser(t, "main", "one", events.RoleExecutor, "charge", "refund")
	every := newTestUser(t, "main", "every", events.RoleExecutor, AllOperations)
	s := startServer(t, one, every)
	dispatch := connectService(t, s, Dispatch)
	if _, err := dispatch.Request("effects.exec.main.refund", nil, waitTimeout); !errors.Is(err, nats.ErrNoResponders) {
		t.Fatalf("without a subscriber: %v", err)
	}
	c := dialAs(t, s.ClientURL(), one)
	var asked atomic.Int64
	answer := func(m *nats.Msg) { asked.Add(1); _ = m.Respond(m.Data) }
	if _, err := c.QueueSubscribe("effects.exec.main.refund", wire.ExecQueue, answer); err != nil {
		t.Fatal(err)
	}
	c.assertAllowed(t, "own operation")
	for _, subject := range []string{"effects.exec.main.delete", "effects.exec.other.charge", "effects.exec.main.*", "effects.exec.>"} {
		c.assertForbidden(t, subject, func() error { _, err := c.QueueSubscribe(subject, wire.ExecQueue, answer); return err })
	}
	c.assertForbidden(t, "plain subscription", func() error { _, err := c.Subscribe("effects.exec.main.charge", answer); return err })
	c.assertForbidden(t, "another queue group", func() error { _, err := c.QueueSubscribe("effects.exec.main.charge", "mine", answer); return err })
	for _, subject := range []string{"effects.exec.main.delete.authority", "effects.exec.other.charge.authority", "effects.exec.main.charge.other"} {
		c.assertForbidden(t, subject, func() error { return c.Publish(subject, nil) })
	}
	ledger := connectService(t, s, Answer)
	if _, err := ledger.Subscribe(wire.AuthorityPattern, func(m *nats.Msg) { _ = m.Respond([]byte(m.Subject)) }); err != nil {
		t.Fatal(err)
	}
	if err := ledger.FlushTimeout(waitTimeout); err != nil {
		t.Fatal(err)
	}
	if m, err := c.Request("effects.exec.main.charge.authority", nil, waitTimeout); err != nil || string(m.Data) != "effects.exec.main.charge.authority" {
		t.Errorf("authority request: %v", err)
	}
	c.assertForbidden(t, "publish to its own operation", func() error { return c.Publish("effects.exec.main.refund", nil) })
	m, err := dispatch.Request("effects.exec.main.refund", []byte("id"), waitTimeout)
	if err != nil || string(m.Data) != "id" {
		t.Fatalf("request: %v", err)
	}
	e := dialAs(t, s.ClientURL(), every)
	if _, err := e.QueueSubscribe("effects.exec.main.*", wire.ExecQueue, answer); err != nil {
		t.Fatal(err)
	}
	e.assertAllowed(t, "any operation")
	e.assertForbidden(t, "another tenant", func() error {
		_, err := e.QueueSubscribe("effects.exec.other.delete", wire.ExecQueue, answer)
		return err
	})
	// An executor for all operations shares a queue group with an executor for specific operations,
	// so each request is delivered only once.
	asked.Store(0)
	for range 50 {
		if _, err := dispatch.Request("effects.exec.main.refund", []byte("id"), waitTimeout); err != nil {
			t.Fatal(err)
		}
	}
	_, _ = c.FlushTimeout(waitTimeout), e.FlushTimeout(waitTimeout)
	if n := asked.Load(); n != 50 {
		t.Fatalf("executed %d times for 50 requests", n)
	}
}

// Whatever reply subject a user names, only the dispatcher's messages reach an executor (invariant
// N11).
func TestOnlyDispatcherReachesExecutors(t *testing.T) {
	people := newUsersForAllRoles(t)
	every := newTestUser(t, "main", "every", events.RoleExecutor, AllOperations, string(wire.GuardOperation))
	s := startServer(t, people['P'], people['O'], people['E'], every)
	ledger, answer, dispatch := connectService(t, s, Ledger), connectService(t, s, Answer), connectService(t, s, Dispatch)
	createLedgerStreams(t, ledger)
	js, denials := must(jetstream.New(ledger))(t), DenialConsumer("main", "operator")
	must(js.Publish(t.Context(), "effects.denied.main.invalid_request", []byte("denial")))(t)
	must(js.CreateConsumer(t.Context(), wire.DenialStream, jetstream.ConsumerConfig{Durable: denials, AckWait: time.Millisecond}))(t)
	must(answer.Subscribe(wire.AuthorityPattern, func(m *nats.Msg) { _ = m.Respond([]byte(m.Subject)) }))(t)
	serveAPI(t, answer)

	executor, heard := dialAs(t, s.ClientURL(), every), make(chan *nats.Msg, 64)
	for _, subject := range []string{wire.ExecSubject("main", AllOperations), wire.GuardSubject("main", wire.GuardOperation, "*")} {
		must(executor.ChanQueueSubscribe(subject, wire.ExecQueue, heard))(t)
	}
	executor.assertAllowed(t, "subscribe")
	for _, request := range []struct {
		role    byte
		subject string
	}{
		{'P', wire.APISubject("main", "producer", wire.EffectGet)},
		{'P', wire.RequestsSubject("main", "producer")},
		{'O', consumerAPI + "MSG.NEXT." + wire.DenialStream + "." + denials},
		{'E', wire.AuthoritySubject("main", "charge")},
	} {
		c := dialAs(t, s.ClientURL(), people[request.role])
		// The server routes a wildcard in a reply subject as an ordinary token.
		for _, target := range []string{wire.ExecSubject("main", "ship"), wire.ExecSubject("main", ">"), wire.GuardSubject("main", wire.GuardOperation, "01")} {
			if err := c.PublishRequest(request.subject, target, []byte("1")); err != nil {
				t.Fatal(err)
			}
			// Each responder works in order, so this reply follows the one to the request above.
			must(c.Request(request.subject, []byte("1"), waitTimeout))(t)
		}
		traced := &nats.Msg{Subject: request.subject, Header: nats.Header{"Nats-Trace-Dest": {wire.ExecSubject("main", "ship")}}}
		c.assertForbidden(t, "trace to an executor", func() error { return c.PublishMsg(traced) })
	}

	for _, subject := range []string{wire.ExecSubject("main", "ship"), wire.GuardSubject("main", wire.GuardOperation, "01")} {
		if err := errors.Join(dispatch.Publish(subject, []byte("real")), dispatch.FlushTimeout(waitTimeout), executor.FlushTimeout(waitTimeout)); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	for len(heard) > 0 {
		got = append(got, string((<-heard).Data))
	}
	if want := []string{"real", "real"}; !slices.Equal(got, want) {
		t.Errorf("the executor received %q, want %q", got, want)
	}
}

// The dispatcher looks for an executor with a trace-only message, which must cross the accounts
// without being delivered.
func TestTraceOnlyMessageFindsExecutor(t *testing.T) {
	one := newTestUser(t, "main", "one", events.RoleExecutor, "charge")
	s := startServer(t, one)
	dispatch, executor, subject := connectService(t, s, Dispatch), dialAs(t, s.ClientURL(), one), wire.ExecSubject("main", "charge")
	isSubscribed := func() bool {
		replies := must(dispatch.SubscribeSync(dispatch.NewInbox()))(t)
		probe := &nats.Msg{Subject: subject, Reply: replies.Subject, Header: nats.Header{"Nats-Trace-Only": {"true"}, "Nats-Trace-Dest": {subject + ".trace"}}}
		if err := errors.Join(executor.FlushTimeout(waitTimeout), dispatch.PublishMsg(probe), dispatch.FlushTimeout(waitTimeout), executor.FlushTimeout(waitTimeout)); err != nil {
			t.Fatal(err)
		}
		_, err := replies.NextMsg(0)
		return !errors.Is(err, nats.ErrNoResponders)
	}
	heard := must(executor.QueueSubscribeSync(subject, wire.ExecQueue))(t)
	if !isSubscribed() {
		t.Error("found no executor, want one")
	}
	if n, _, err := heard.Pending(); n != 0 || err != nil {
		t.Errorf("messages delivered = %d, %v, want none", n, err)
	}
	if err := heard.Unsubscribe(); err != nil {
		t.Fatal(err)
	}
	if isSubscribed() {
		t.Error("found an executor after it unsubscribed, want none")
	}
}

// A standard NATS `micro` client can discover the service, even though the client is in a different
// account.
func TestMicroDiscoveryWorksAcrossAccounts(t *testing.T) {
	p := newTestUser(t, "main", "producer", events.RoleProducer)
	s := startServer(t, p)
	conn := connectService(t, s, Answer)
	svc, err := micro.AddService(conn, micro.Config{Name: wire.ServiceName, Version: "1.0.0",
		Endpoint: &micro.EndpointConfig{Subject: wire.APIPattern(wire.EffectGet), Handler: micro.HandlerFunc(func(r micro.Request) { _ = r.Error("404", "unknown_effect", nil) })}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = svc.Stop() })
	// Wait until the subscriptions are registered.
	if err := conn.FlushTimeout(waitTimeout); err != nil {
		t.Fatal(err)
	}
	c := dialAs(t, s.ClientURL(), p)
	for _, subject := range []string{"$SRV.PING", "$SRV.INFO.effectd", "$SRV.STATS.effectd", "$SRV.INFO.effectd." + svc.Info().ID} {
		if _, err := c.Request(subject, nil, waitTimeout); err != nil {
			t.Errorf("%s: %v", subject, err)
		}
	}
	m, err := c.Request(wire.APISubject("main", "producer", wire.EffectGet), nil, waitTimeout)
	if err != nil || m.Header.Get(wire.HeaderErrorCode) != "404" {
		t.Errorf("error headers: %v %v", m, err)
	}
	if _, err := c.Request(wire.APISubject("main", "producer", wire.EffectList), nil, waitTimeout); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("without a subscriber: %v", err)
	}
}

func TestAuditConsumerNamesDiffer(t *testing.T) {
	if a, b := AuditConsumer("a-b", "c"), AuditConsumer("a", "b-c"); a == b {
		t.Errorf("two auditors share %s", a)
	}
	if got := AuditConsumer("main", "auditor"); got != "audit-main-auditor" {
		t.Error(got)
	}
}

func BenchmarkRequest(b *testing.B) {
	p := newTestUser(b, "main", "producer", events.RoleProducer)
	s := startServer(b, p)
	serveAPI(b, connectService(b, s, Answer))
	c := dialAs(b, s.ClientURL(), p)
	body := make([]byte, 512)
	for _, width := range []int{1, 64, 512} {
		b.Run(fmt.Sprintf("in-flight=%d", width), func(b *testing.B) {
			b.SetParallelism(width)
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if _, err := c.Request("effects.api.main.producer.effect.submit", body, 10*time.Second); err != nil {
						b.Error(err)
						return
					}
				}
			})
		})
	}
}
