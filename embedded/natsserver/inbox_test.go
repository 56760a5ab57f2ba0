package natsserver

import (
	"errors"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func withDefaultInbox(o *nats.Options) error {
	o.InboxPrefix = ""
	return nil
}

// A connector that cannot set an inbox prefix can read in every way that an auditor can.
func TestAuditorReadsWithDefaultInbox(t *testing.T) {
	s, people, _ := startWithAllRoles(t)
	ctx, provided := t.Context(), AuditConsumer("main", "auditor")
	must(openFeed(t, connectService(t, s, Ledger)).CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: provided}))(t)
	c := dialAs(t, s.ClientURL(), people['U'], withDefaultInbox)
	must(c.SubscribeSync(c.NewInbox()))(t)
	c.assertAllowed(t, "default inbox")
	must(c.Request(wire.APISubject("main", "auditor", wire.LedgerStatus), nil, waitTimeout))(t)
	feed := openFeed(t, c.Conn)
	must(feed.GetMsg(ctx, 1))(t)
	pullFirst(t, must(feed.Consumer(ctx, provided))(t))
	pullFirst(t, must(feed.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "shared"}))(t))
	must(must(feed.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{}))(t).Next(jetstream.FetchMaxWait(waitTimeout)))(t)
}

// An auditor who shares an account with other users keeps the prefix (invariant N5).
func TestAuditorInSharedAccountKeepsInboxPrefix(t *testing.T) {
	auditor, blind := newTestUser(t, "main", "auditor", events.RoleAuditor), newTestUser(t, "main", "blind", events.RoleAuditor)
	blind.Log = new(bool)
	_, pubs := newTestServiceKeys(t)
	external := startServerFromConfig(t, Layout{Services: pubs, StoreDir: t.TempDir(), Users: toUserList(auditor)})
	for who, c := range map[string]*userConn{"external": dialAs(t, external.ClientURL(), auditor), "blind": dialAs(t, startServer(t, blind).ClientURL(), blind)} {
		for _, subject := range []string{"_INBOX.>", nats.NewInbox()} {
			c.assertForbidden(t, who+" subscribes "+subject, func() error { _, err := c.SubscribeSync(subject); return err })
		}
	}
}

// Every user tries to listen to all inboxes, and hears only its own replies. That includes the
// replies to requests from before a change, such as those of a name's former user (invariant N5).
func TestAuditorHearsNoReplyToAnotherUser(t *testing.T) {
	const ana, ben, shop = 0, 1, 2
	people := []testUser{newTestUser(t, "main", "ana", events.RoleAuditor), newTestUser(t, "main", "ben", events.RoleAuditor),
		newTestUser(t, "main", "shop", events.RoleProducer)}
	s := startServer(t, people...)
	type listener struct {
		testUser
		conn  *userConn
		heard chan *nats.Msg
	}
	var (
		listeners []listener
		answer    *nats.Conn
		requests  *nats.Subscription
		held      []*nats.Msg
	)
	serve := func() {
		answer, held = connectService(t, s, Answer), nil
		requests = must(answer.SubscribeSync(wire.APIPrefix + ">"))(t)
		if err := answer.FlushTimeout(waitTimeout); err != nil {
			t.Fatal(err)
		}
	}
	serve()
	for _, step := range []struct {
		name   string
		change func()
	}{
		{"start", func() {}},
		{"added user", func() { people = append(people, newTestUser(t, "other", "ana", events.RoleAuditor)) }},
		{"granted log", func() { people[len(people)-1].Log = new(true) }},
		{"reassigned name", func() { people[ana] = newTestUser(t, "main", "ana", events.RoleAuditor) }},
		{"swapped names", func() { people[ana].Principal, people[ben].Principal = "ben", "ana" }},
		{"lost log", func() { people[ana].Log = new(bool) }},
		{"regained log", func() { people[ana].Log = nil }},
		{"swapped roles", func() { people[ben].Role, people[shop].Role = events.RoleProducer, events.RoleAuditor }},
		{"producer's name for an auditor", func() { people[ben] = newTestUser(t, "main", "ana", events.RoleAuditor) }},
		{"rotated key", func() {
			next := newTestUser(t, "main", "shop", events.RoleAuditor)
			next.ID = people[shop].Identity()
			people[shop] = next
		}},
		{"removed user", func() { people = people[:shop+1] }},
		{"restart", func() {
			answer.Close()
			if err := s.Reopen(t.Context()); err != nil {
				t.Fatal(err)
			}
			serve()
		}},
		{"reassigned name after the restart", func() { people[shop] = newTestUser(t, "main", "shop", events.RoleAuditor) }},
	} {
		step.change()
		if err := s.SetUsers(toUserList(people...)); err != nil {
			t.Fatal(err)
		}
		for _, p := range people {
			l := listener{p, dialAs(t, s.ClientURL(), p), make(chan *nats.Msg, 1024)}
			must(l.conn.ChanSubscribe("_INBOX.>", l.heard))(t)
			listeners = append(listeners, l)
			for _, inbox := range []string{nats.NewInbox(), l.conn.NewInbox()} {
				for range 2 {
					if err := l.conn.PublishRequest(wire.APISubject(p.Tenant, p.Principal, wire.LedgerStatus), inbox, []byte(p.Identity())); err != nil {
						t.Fatal(err)
					}
					held = append(held, must(requests.NextMsg(waitTimeout))(t))
				}
			}
		}
		// One request of each pair is answered now, and the other after the next change.
		fresh, due := held[len(held)-4*len(people):], slices.Clone(held[:len(held)-4*len(people)])
		held = nil
		for pair := range slices.Chunk(fresh, 2) {
			due, held = append(due, pair[0]), append(held, pair[1])
		}
		for _, m := range due {
			if err := m.Respond(m.Data); err != nil {
				t.Fatal(err)
			}
		}
		if err := answer.FlushTimeout(waitTimeout); err != nil {
			t.Fatal(err)
		}
		for i, l := range listeners {
			isNew := i >= len(listeners)-len(people)
			if err := l.conn.FlushTimeout(waitTimeout); err != nil && isNew { // a change may have closed an older one
				t.Fatal(err)
			}
			if got, want := len(l.heard) > 0, l.Role == events.RoleAuditor && (l.Log == nil && l.Tenant == "main" || l.Log != nil && *l.Log); isNew && got != want {
				t.Errorf("%s: %s hears replies on _INBOX.> = %t, want %t", step.name, l.Principal, got, want)
			}
			for len(l.heard) > 0 {
				if m := <-l.heard; string(m.Data) != l.Identity() {
					t.Errorf("%s: %s heard a reply to another user on %s, want only its own", step.name, l.Principal, m.Subject)
				}
			}
		}
	}
}

// The server drops a reply's route when its last subscription ends. This route has none, so it
// outlasts its user (invariant N5).
func TestNamesNextAuditorHearsNoLateReply(t *testing.T) {
	former, next := newTestUser(t, "main", "ana", events.RoleAuditor), newTestUser(t, "main", "ana", events.RoleAuditor)
	s := startServer(t, former)
	answer := connectService(t, s, Answer)
	requests := must(answer.SubscribeSync(wire.APIPrefix + ">"))(t)
	if err := errors.Join(answer.FlushTimeout(waitTimeout),
		dialAs(t, s.ClientURL(), former).PublishRequest(wire.APISubject("main", "ana", wire.LedgerStatus), nats.NewInbox(), nil)); err != nil {
		t.Fatal(err)
	}
	late := must(requests.NextMsg(waitTimeout))(t)
	if err := s.SetUsers(toUserList(next)); err != nil {
		t.Fatal(err)
	}
	c := dialAs(t, s.ClientURL(), next)
	heard := must(c.SubscribeSync("_INBOX.>"))(t)
	if err := errors.Join(c.FlushTimeout(waitTimeout), late.Respond(nil), answer.FlushTimeout(waitTimeout), c.FlushTimeout(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	if n, _, err := heard.Pending(); n != 0 || err != nil {
		t.Errorf("replies to the former user = %d, %v, want none", n, err)
	}
}
