package natsserver

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// forEachServer runs a test on the embedded server, and on one with the generated configuration.
func forEachServer(t *testing.T, people []testUser, test func(t *testing.T, url string, connect func(Service) *nats.Conn)) {
	t.Run("embedded", func(t *testing.T) {
		s := startServer(t, people...)
		test(t, s.ClientURL(), func(svc Service) *nats.Conn { return connectService(t, s, svc) })
	})
	t.Run("external", func(t *testing.T) {
		keys, pubs := newTestServiceKeys(t)
		s := startServerFromConfig(t, Layout{Services: pubs, StoreDir: t.TempDir(), Users: toUserList(people...)})
		test(t, s.ClientURL(), func(svc Service) *nats.Conn {
			nc := must(Dial(t.Context(), s.ClientURL(), svc, keys[svc], discardLogger()))(t)
			t.Cleanup(nc.Close)
			return nc
		})
	})
}

// wantReplySubjectUnchanged sends a request, and replies to it.
func wantReplySubjectUnchanged(t *testing.T, from, to *nats.Conn, subject string) {
	t.Helper()
	requests, replies := must(to.QueueSubscribeSync(subject, wire.ExecQueue))(t), must(from.SubscribeSync(from.NewInbox()))(t)
	if err := errors.Join(to.FlushTimeout(waitTimeout), from.PublishRequest(subject, replies.Subject, nil)); err != nil {
		t.Fatal(err)
	}
	m := must(requests.NextMsg(waitTimeout))(t)
	if m.Reply != replies.Subject {
		t.Errorf("%s: reply subject = %s, want %s", subject, m.Reply, replies.Subject)
	}
	if err := errors.Join(m.Respond(nil), requests.Unsubscribe()); err != nil {
		t.Fatal(err)
	}
	must(replies.NextMsg(waitTimeout))(t)
}

// The server gives no request to the node or to an executor a reply subject of its own, which
// another request could get too (invariant N12).
func TestReplySubjectsArriveUnchanged(t *testing.T) {
	people := newUsersForAllRoles(t)
	blind := newTestUser(t, "other", "blind", events.RoleAuditor)
	blind.Log = new(bool)
	users := []testUser{people['P'], people['O'], people['A'], people['E'], blind}
	forEachServer(t, users, func(t *testing.T, url string, connect func(Service) *nats.Conn) {
		answer := connect(Answer)
		for _, u := range users {
			c := dialAs(t, url, u)
			for _, verb := range Verbs(u.Role) {
				if !verb.Spec().ExposesLog {
					wantReplySubjectUnchanged(t, c.Conn, answer, wire.APISubject(u.Tenant, u.Principal, verb))
				}
			}
			wantReplySubjectUnchanged(t, c.Conn, answer, "$SRV.PING")
		}
		executor := dialAs(t, url, people['E']).Conn
		wantReplySubjectUnchanged(t, executor, answer, wire.AuthoritySubject("main", "charge"))
		wantReplySubjectUnchanged(t, connect(Dispatch), executor, wire.ExecSubject("main", "charge"))
		wantReplySubjectUnchanged(t, connect(Ledger), connect(Ledger), wire.NodeSubject("01LEDGER", wire.NodeClaim))
	})
}

// Whatever the node does with a reply subject, the server keeps its reply out of the streams, the
// API and the ledger's inbox (invariant N6).
func TestReplyOfNodeReachesNoStreamOrCommand(t *testing.T) {
	people := newUsersForAllRoles(t)
	forEachServer(t, []testUser{people['P']}, func(t *testing.T, url string, connect func(Service) *nats.Conn) {
		ledger, answer, producer := connect(Ledger), connect(Answer), dialAs(t, url, people['P'])
		createLedgerStreams(t, ledger)
		private := must(ledger.SubscribeSync(ledger.NewInbox()))(t)
		var subjects []string
		requests := must(answer.SubscribeSync(wire.APIPrefix + ">"))(t)
		if err := errors.Join(ledger.FlushTimeout(waitTimeout), answer.FlushTimeout(waitTimeout)); err != nil {
			t.Fatal(err)
		}
		get := wire.APISubject("main", "producer", wire.EffectGet)
		for _, reply := range []string{wire.RequestsSubject("other", "producer"), wire.APISubject("main", "operator", wire.LedgerPause), private.Subject} {
			if err := producer.PublishRequest(get, reply, nil); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(must(requests.NextMsg(waitTimeout))(t).Respond([]byte("{}")), answer.Publish(private.Subject, nil), answer.FlushTimeout(waitTimeout)); err != nil {
				t.Fatal(err)
			}
			for m, err := requests.NextMsg(0); err == nil; m, err = requests.NextMsg(0) {
				subjects = append(subjects, m.Subject)
			}
		}
		ack := must(producer.Request(wire.RequestsSubject("main", "producer"), nil, waitTimeout))(t)
		if want := `{"stream":"EFFECT_REQUESTS","seq":1}`; string(ack.Data) != want {
			t.Errorf("acknowledgement = %s, want %s", ack.Data, want)
		}
		if err := ledger.FlushTimeout(waitTimeout); err != nil {
			t.Fatal(err)
		}
		if _, err := private.NextMsg(0); err == nil {
			subjects = append(subjects, private.Subject)
		}
		if len(subjects) > 0 {
			t.Errorf("replies arrived on %q, want none", slices.Compact(subjects))
		}
	})
}

// A log auditor's account imports a discovery's replies from every service.
func TestAuditorDiscoversEveryService(t *testing.T) {
	auditor := newUsersForAllRoles(t)['U']
	s := startServer(t, auditor)
	answer, c := connectService(t, s, Answer), dialAs(t, s.ClientURL(), auditor)
	for range 2 {
		must(answer.Subscribe("$SRV.PING", func(m *nats.Msg) { _ = m.Respond([]byte("{}")) }))(t)
	}
	replies := must(c.SubscribeSync(c.NewInbox()))(t)
	if err := errors.Join(answer.FlushTimeout(waitTimeout), c.PublishRequest("$SRV.PING", replies.Subject, nil)); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		must(replies.NextMsg(waitTimeout))(t)
	}
}

// JetStream's reply does not enter the queue under another user's name (invariant N3).
func TestReplyOfJetStreamIsNotQueued(t *testing.T) {
	people := newUsersForAllRoles(t)
	forEachServer(t, []testUser{people['P'], people['O'], people['U']}, func(t *testing.T, url string, connect func(Service) *nats.Conn) {
		ledger := connect(Ledger)
		createLedgerStreams(t, ledger)
		js, denials := must(jetstream.New(ledger))(t), DenialConsumer("main", "operator")
		must(js.Publish(t.Context(), "effects.denied.main.invalid_request", []byte("denial")))(t)
		must(js.CreateConsumer(t.Context(), wire.DenialStream, jetstream.ConsumerConfig{Durable: denials, AckWait: time.Millisecond}))(t)
		own := wire.RequestsSubject("main", "producer")
		for role, request := range map[byte][2]string{
			'P': {own, "{}"},
			'O': {consumerAPI + "MSG.NEXT." + wire.DenialStream + "." + denials, "1"},
			'U': {jetStreamAPI + "DIRECT.GET." + wire.LogStream, `{"seq":1}`},
		} {
			c := dialAs(t, url, people[role])
			if err := c.PublishRequest(request[0], wire.RequestsSubject("other", "producer"), []byte(request[1])); err != nil {
				t.Fatal(err)
			}
			// Each responder works in order, so this reply follows the one to the request above.
			must(c.Request(request[0], []byte(request[1]), waitTimeout))(t)
		}
		ack := must(dialAs(t, url, people['P']).Request(own, nil, waitTimeout))(t)
		if want := `{"stream":"EFFECT_REQUESTS","seq":3}`; string(ack.Data) != want {
			t.Errorf("acknowledgement = %s, want %s", ack.Data, want)
		}
	})
}
