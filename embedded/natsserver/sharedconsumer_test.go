package natsserver

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func must[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// openFeed returns the feed as a connection sees it.
func openFeed(t testing.TB, nc *nats.Conn) jetstream.Stream {
	t.Helper()
	js := must(jetstream.New(nc, jetstream.WithDefaultTimeout(waitTimeout)))(t)
	return must(js.Stream(t.Context(), wire.FeedStream))(t)
}

// callConsumerAPI returns the error in the reply to a request, which must have a reply.
func callConsumerAPI(t testing.TB, c *userConn, call, body string) *server.ApiError {
	t.Helper()
	var reply server.ApiResponse
	m, err := c.Request(consumerAPI+call, []byte(body), waitTimeout)
	if err != nil || json.Unmarshal(m.Data, &reply) != nil || reply.Type == "" {
		t.Errorf("%s: reply = %v, %v, want one of the JetStream API", call, m, err)
	}
	return reply.Error
}

func createBody(config string) string {
	return `{"stream_name":"EFFECT_FEED","config":{` + config + `}}`
}

func listConsumers(t testing.TB, s jetstream.Stream) (all []string) {
	t.Helper()
	names := s.ConsumerNames(t.Context())
	for name := range names.Name() {
		all = append(all, name)
	}
	if err := names.Err(); err != nil {
		t.Fatal(err)
	}
	return all
}

// pullFirst checks that a consumer delivers the feed's first message, and accepts its
// acknowledgement.
func pullFirst(t testing.TB, c jetstream.Consumer) {
	t.Helper()
	m := must(c.Next(jetstream.FetchMaxWait(waitTimeout)))(t)
	if err := m.DoubleAck(t.Context()); err != nil || m.Subject() != "effects.event.main.charge.prepared" {
		t.Fatalf("message = %s, %v, want the first event, acknowledged", m.Subject(), err)
	}
}

func TestAuditorsShareConsumersAcrossRestart(t *testing.T) {
	ana, ben := newTestUser(t, "main", "ana", events.RoleAuditor), newTestUser(t, "other", "ben", events.RoleAuditor)
	ben.Log = new(true)
	s := startServer(t, ana, ben)
	createLedgerStreams(t, connectService(t, s, Ledger))
	feed, ctx := openFeed(t, dialAs(t, s.ClientURL(), ana).Conn), t.Context()
	config := jetstream.ConsumerConfig{Durable: "siem", FilterSubject: "effects.event.*.*.>", AckPolicy: jetstream.AckExplicitPolicy, MemoryStorage: true}
	pullFirst(t, must(feed.CreateConsumer(ctx, config))(t))

	if err := s.Reopen(ctx); err != nil {
		t.Fatal(err)
	}
	c := dialAs(t, s.ClientURL(), ben)
	if _, err := c.Request(consumerAPI+"MSG.NEXT.EFFECT_FEED.siem", []byte(`{"no_wait":true}`), waitTimeout); err != nil {
		t.Fatalf("first pull after the restart: %v", err)
	}
	feed = openFeed(t, c.Conn)
	config.Description = "updated"
	consumer := must(feed.UpdateConsumer(ctx, config))(t)
	if info := must(consumer.Info(ctx))(t); info.Config.Description != "updated" || info.AckFloor.Stream != 1 {
		t.Errorf("description, position = %q, %d, want updated, 1", info.Config.Description, info.AckFloor.Stream)
	}
	if !must(feed.PauseConsumer(ctx, "siem", time.Now().Add(time.Hour)))(t).Paused || must(feed.ResumeConsumer(ctx, "siem"))(t).Paused {
		t.Error("want the consumer paused, and then resumed")
	}
	if refusal := callConsumerAPI(t, c, "RESET.EFFECT_FEED.siem", `{"seq":1}`); refusal != nil {
		t.Fatal(refusal)
	}
	pullFirst(t, consumer)
	if err := feed.DeleteConsumer(ctx, "siem"); err != nil {
		t.Fatal(err)
	}
	if err := feed.DeleteConsumer(ctx, "siem"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
		t.Errorf("second deletion = %v, want %v", err, jetstream.ErrConsumerNotFound)
	}

	for call, config := range map[string]string{"CREATE.EFFECT_FEED": `"name":"bare"`, "DURABLE.CREATE.EFFECT_FEED.old": `"durable_name":"old"`} {
		if refusal := callConsumerAPI(t, c, call, createBody(config+`,"ack_policy":"explicit","inactive_threshold":3600000000000`)); refusal != nil {
			t.Fatalf("%s: %v", call, refusal)
		}
	}
	if refusal := callConsumerAPI(t, c, "CREATE.EFFECT_FEED", createBody(`"ack_policy":"explicit","inactive_threshold":3600000000000`)); refusal != nil {
		t.Fatal(refusal)
	}
	names := listConsumers(t, feed)
	if len(names) != 3 || !slices.Contains(names, "bare") || !slices.Contains(names, "old") {
		t.Errorf("consumers = %v, want bare, old and one with a generated name", names)
	}
	for _, name := range names {
		pullFirst(t, must(feed.Consumer(ctx, name))(t))
	}
}

// A pull that its client has abandoned takes no message, although it has crossed two accounts.
func TestAbandonedPullTakesNothing(t *testing.T) {
	s, people, _ := startWithAllRoles(t)
	c, ctx := dialAs(t, s.ClientURL(), people['U']), t.Context()
	consumer := must(openFeed(t, c.Conn).CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy}))(t)
	inbox := must(c.SubscribeSync(c.NewInbox()))(t)
	if err := c.PublishRequest(consumerAPI+"MSG.NEXT.EFFECT_FEED.new", inbox.Subject, []byte("1")); err != nil {
		t.Fatal(err)
	}
	for must(consumer.Info(ctx))(t).NumWaiting == 0 {
		time.Sleep(time.Millisecond)
	}
	if err := errors.Join(inbox.Unsubscribe(), c.FlushTimeout(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	must(connectService(t, s, Ledger).Request("effects.event.main.charge.prepared", nil, waitTimeout))(t)
	m := must(consumer.Next(jetstream.FetchMaxWait(waitTimeout)))(t)
	if meta := must(m.Metadata())(t); meta.Sequence.Consumer != 1 {
		t.Errorf("delivery = %+v, want the first", meta)
	}
}

// The gate refuses with an error of the JetStream API, and creates nothing (invariant N4).
func TestGateRefusesAllButPullConsumersOfFeed(t *testing.T) {
	s, people, log := startWithAllRoles(t)
	c := dialAs(t, s.ClientURL(), people['U'])
	for _, tc := range []struct{ call, body, want string }{
		{"CREATE.EFFECT_FEED.x", createBody(`"deliver_subject":"effects.log"`), "only pull"},
		{"CREATE.EFFECT_FEED", createBody(`"Deliver_Subject":"effects.log"`), "only pull"},
		{"DURABLE.CREATE.EFFECT_FEED.x", createBody(`"deliver_subject":"","deliver_subject":"effects.log"`), "only pull"},
		{"CREATE.EFFECT_FEED.x", createBody(`"direct":true`), "only pull"},
		{"CREATE.EFFECT_FEED.x", createBody(`"sourcing":true`), "only pull"},
		{"CREATE.EFFECTS.x", `{"stream_name":"EFFECTS","config":{}}`, "only on EFFECT_FEED"},
		{"CREATE.EFFECT_PAYLOADS", createBody(""), "only on EFFECT_FEED"},
		{"CREATE.EFFECT_FEED.x", `{"stream_name":"EFFECTS","config":{}}`, "only on EFFECT_FEED"},
		{"DELETE.EFFECTS.x", "", "only on EFFECT_FEED"},
		{"PAUSE.EFFECT_DENIALS.x", "", "only on EFFECT_FEED"},
		{"CREATE.EFFECT_FEED.audit-main-auditor", createBody(""), "reserved"},
		{"CREATE.EFFECT_FEED.Audit-main-later", createBody(""), "reserved"},
		{"CREATE.EFFECT_FEED", createBody(`"name":"notify-0123-1"`), "reserved"},
		{"CREATE.EFFECT_FEED", createBody(`"durable_name":"notify"`), "reserved"},
		{"CREATE.EFFECT_FEED._check-x_2", createBody(""), "reserved"},
		{"CREATE.EFFECT_FEED.x", createBody(`"durable_name":"notify"`), "same name"},
		{"CREATE.EFFECT_FEED.x", createBody(`"name":"notify"`), "same name"},
		{"CREATE.EFFECT_FEED.*", createBody(""), "characters"},
		{"CREATE.EFFECT_FEED", createBody(`"name":">"`), "characters"},
		{"CREATE.EFFECT_FEED", createBody(`"name":"../notify"`), "characters"},
		{"DELETE.EFFECT_FEED", "", "characters"},
		{"CREATE.EFFECT_FEED.x", createBody(`"metadata":{"k":"` + strings.Repeat("<", 2000) + `"}`), "the limit is 8192"},
		{"CREATE.EFFECT_FEED.x", createBody(`"num_replicas":3`), "replicas"},
		{"CREATE.EFFECT_FEED.x", createBody(`"later_setting":1`), "unknown field"},
		{"CREATE.EFFECT_FEED.x", "{", "invalid JSON"},
		{"RESET.EFFECT_FEED.x", "", "not found"},
	} {
		if refusal := callConsumerAPI(t, c, tc.call, tc.body); refusal == nil || !strings.Contains(refusal.Description, tc.want) {
			t.Errorf("%s %.80s: refusal = %v, want %q", tc.call, tc.body, refusal, tc.want)
		}
	}
	if got := append(listConsumers(t, openFeed(t, c.Conn)), listConsumers(t, log)...); len(got) != 0 {
		t.Errorf("consumers = %v, want none", got)
	}
}

func TestSharedConsumersAreBounded(t *testing.T) {
	s, people, _ := startWithAllRoles(t)
	own := openFeed(t, connectService(t, s, Ledger))
	must(own.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "notify"}))(t)
	var created atomic.Int32
	var clients sync.WaitGroup
	for i := range 8 {
		c := dialAs(t, s.ClientURL(), people['U'])
		clients.Go(func() {
			for j := range 15 {
				name := fmt.Sprintf("c%d-%d", i, j)
				switch refusal := callConsumerAPI(t, c, "CREATE.EFFECT_FEED."+name, createBody(`"mem_storage":true,"inactive_threshold":3600000000000`)); {
				case refusal == nil:
					created.Add(1)
				case refusal.ErrCode != uint16(server.JSMaximumConsumersLimitErr):
					t.Errorf("refusal = %v, want the limit", refusal)
				}
			}
		})
	}
	clients.Wait()
	shared := slices.DeleteFunc(listConsumers(t, own), func(name string) bool { return name == "notify" })
	if created.Load() != 100 || len(shared) != 100 {
		t.Fatalf("created, existing = %d, %d, want 100", created.Load(), len(shared))
	}

	// At the limit, an auditor can update or replace a consumer, and the node can add its own.
	feed, ctx := openFeed(t, dialAs(t, s.ClientURL(), people['U']).Conn), t.Context()
	must(feed.UpdateConsumer(ctx, jetstream.ConsumerConfig{Name: shared[0], MemoryStorage: true, AckPolicy: jetstream.AckNonePolicy, InactiveThreshold: 2 * time.Hour}))(t)
	must(own.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: AuditConsumer("main", "later")}))(t)
	if err := feed.DeleteConsumer(ctx, shared[0]); err != nil {
		t.Fatal(err)
	}
	got := must(feed.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "greedy", MaxAckPending: -1, MaxWaiting: 1 << 30,
		BackOff: []time.Duration{1, time.Second}}))(t).CachedInfo().Config
	if got.MaxAckPending != 10_000 || got.MaxWaiting != 512 || got.AckWait != 100*time.Millisecond {
		t.Errorf("max_ack_pending, max_waiting, ack_wait = %d, %d, %v, want 10000, 512, 100ms", got.MaxAckPending, got.MaxWaiting, got.AckWait)
	}
	gate := backendOf(s).authenticator.gate.Load()
	gate.close() // its goroutine owns the routes
	if n := len(gate.routed); n != 100 {
		t.Errorf("consumers with a route = %d, want 100", n)
	}
}

// accountHash returns the token that stands for an account in the long acknowledgement subject.
func accountHash(account string) string {
	const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	sum := sha256.Sum256([]byte(account))
	for i := range 8 {
		sum[i] = digits[int(sum[i])%len(digits)]
	}
	return string(sum[:8])
}

// An auditor's open connection reaches no consumer of the node, including those that are created
// later and those of no current user (invariant N9).
func TestAuditorCannotReachConsumersOfNode(t *testing.T) {
	s, people, _ := startWithAllRoles(t)
	ledger, ctx := connectService(t, s, Ledger), t.Context()
	own, c := openFeed(t, ledger), dialAs(t, s.ClientURL(), people['U'])
	feed := openFeed(t, c.Conn)
	for i, name := range []string{AuditConsumer("main", "later"), AuditConsumer("other", "auditor"), "notify", "notify-0123456789ab-1", "_check-x_1"} {
		victim := must(own.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: name, AckWait: time.Hour}))(t)
		first := must(victim.Next(jetstream.FetchMaxWait(waitTimeout)))(t)
		// The gate lists the feed's consumers again, and renews the routes.
		pullFirst(t, must(feed.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: fmt.Sprint("mine", i)}))(t))

		for _, verb := range []string{"DELETE", "PAUSE", "RESET", "UNPIN", "CREATE", "DURABLE.CREATE"} {
			body := ""
			if strings.HasSuffix(verb, "CREATE") {
				body = createBody(`"durable_name":"` + name + `","ack_policy":"explicit"`)
			}
			if refusal := callConsumerAPI(t, c, verb+".EFFECT_FEED."+name, body); refusal == nil || !strings.Contains(refusal.Description, "reserved") {
				t.Errorf("%s of %s: refusal = %v, want a reserved name", verb, name, refusal)
			}
		}
		pull := consumerAPI + "MSG.NEXT.EFFECT_FEED." + name
		for subject, body := range map[string]string{pull: `{"no_wait":true}`, first.Reply(): `+NXT {"no_wait":true}`} {
			if m, err := c.Request(subject, []byte(body), waitTimeout); !errors.Is(err, nats.ErrNoResponders) {
				t.Errorf("%s: reply = %v, %v, want no responders", subject, m, err)
			}
		}
		longAck := jetStreamAck + "_." + accountHash(LedgerAccount) + "." + strings.TrimPrefix(first.Reply(), jetStreamAck)
		for _, subject := range []string{longAck, relayPrefix + pull, relayPrefix + first.Reply()} {
			c.assertForbidden(t, subject, func() error { return c.Publish(subject, nil) })
		}
		if info := must(victim.Info(ctx))(t); info.NumAckPending != 1 || info.Delivered.Consumer != 1 || info.Config.AckWait != time.Hour {
			t.Errorf("%s = %+v, want it unchanged, with one message pending", name, info)
		}
		if _, err := ledger.Request(longAck, nil, waitTimeout); err != nil {
			t.Errorf("the node's own %s: %v", longAck, err)
		}
	}
}

// Whatever reply subject an auditor names, no other user, queue or command gets the reply
// (invariant N10).
func TestRepliesToAuditorReachNobodyElse(t *testing.T) {
	people := newUsersForAllRoles(t)
	second := newTestUser(t, "main", "second", events.RoleAuditor)
	s := startServer(t, people['U'], people['P'], people['E'], second)
	ledger, ctx := connectService(t, s, Ledger), t.Context()
	createLedgerStreams(t, ledger)
	must(openFeed(t, ledger).CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: AuditConsumer("main", "auditor"), AckWait: time.Millisecond}))(t)
	answer, executor := connectService(t, s, Answer), dialAs(t, s.ClientURL(), people['E'])
	c, other, producer := dialAs(t, s.ClientURL(), people['U']), dialAs(t, s.ClientURL(), second), dialAs(t, s.ClientURL(), people['P'])
	targets := map[string]*nats.Conn{
		wire.APISubject("main", "operator", wire.LedgerPause): answer,
		wire.APISubject("main", "auditor", wire.LedgerPause):  answer,
		wire.RequestsSubject("main", "producer"):              answer,
		wire.ExecSubject("main", "charge"):                    executor.Conn,
		"_INBOX.main.producer.x":                              producer.Conn,
		"_INBOX.main.second.x":                                other.Conn,
		"_INBOX.default":                                      other.Conn,
		"effects.event.main.charge.forged":                    other.Conn,
	}
	feed := openFeed(t, c.Conn)
	for subject, listener := range targets {
		heard := must(listener.QueueSubscribeSync(subject, wire.ExecQueue))(t)
		if err := listener.FlushTimeout(waitTimeout); err != nil {
			t.Fatal(err)
		}
		shared := must(feed.CreateConsumer(ctx, jetstream.ConsumerConfig{Name: "mine", AckWait: time.Millisecond, InactiveThreshold: time.Hour}))(t)
		for call, body := range map[string]string{
			"CONSUMER.MSG.NEXT.EFFECT_FEED.mine":               "1",
			"CONSUMER.MSG.NEXT.EFFECT_FEED.audit-main-auditor": "1",
			"DIRECT.GET.EFFECT_FEED":                           `{"seq":1}`,
			"CONSUMER.DELETE.EFFECT_FEED.missing":              "",
		} {
			if err := c.PublishRequest(jetStreamAPI+call, subject, []byte(body)); err != nil {
				t.Fatal(err)
			}
		}
		// Each responder works in order, so these replies follow those to the requests above.
		must(shared.Next(jetstream.FetchMaxWait(waitTimeout)))(t)
		must(must(feed.Consumer(ctx, "audit-main-auditor"))(t).Next(jetstream.FetchMaxWait(waitTimeout)))(t)
		must(feed.GetMsg(ctx, 1))(t)
		if err := errors.Join(feed.DeleteConsumer(ctx, "mine"), listener.FlushTimeout(waitTimeout)); err != nil {
			t.Fatal(err)
		}
		if n, _, err := heard.Pending(); n != 0 || err != nil {
			t.Errorf("messages on %s = %d, %v, want none", subject, n, err)
		}
	}
}
