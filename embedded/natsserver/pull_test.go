package natsserver

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

// wantLongPulls checks the response thresholds that a server has loaded for all of an account's
// exports, and that it has found the given number of exports for pulls.
func wantLongPulls(t *testing.T, s *server.Server, name string, want int) {
	t.Helper()
	account, pulls := must(s.LookupAccount(name))(t), 0
	for _, e := range must(s.Accountz(&server.AccountzOptions{Account: name}))(t).Account.Exports {
		subject := string(e.Subject)
		if !e.IsService() {
			continue
		}
		got := must(account.ServiceExportResponseThreshold(subject))(t)
		if strings.Contains(subject, ".MSG.NEXT.") || strings.Contains(subject, jetStreamAck) {
			pulls++
			if got <= 10*time.Minute || got > 12*time.Minute {
				t.Errorf("%s exports %s: threshold = %v, want a little more than 10m", name, subject, got)
			}
		} else if got != server.DEFAULT_SERVICE_EXPORT_RESPONSE_THRESHOLD {
			t.Errorf("%s exports %s: threshold = %v, want the default", name, subject, got)
		}
	}
	if pulls != want {
		t.Errorf("%s: exports for pulls = %d, want %d", name, pulls, want)
	}
}

// Every export that a pull crosses outlasts ten minutes. No other pays for that with memory.
func TestOnlyExportsForPullsOutlastTenMinutes(t *testing.T) {
	const streams = 4 // the log, the feed, the heads and the denials
	t.Run("embedded", func(t *testing.T) {
		s := startServer(t)
		check := func() {
			t.Helper()
			wantLongPulls(t, backendOf(s).nats.Load(), LedgerAccount, 2*streams)
			wantLongPulls(t, backendOf(s).nats.Load(), "EFFECTD_ROUTES", 2)
		}
		check()
		if err := errors.Join(s.SetUsers(toUserList(newUsersForAllRoles(t)['U'])), s.Reopen(t.Context())); err != nil {
			t.Fatal(err)
		}
		check()
	})
	t.Run("external with a domain", func(t *testing.T) {
		_, pubs := newTestServiceKeys(t)
		s := startServerFromConfig(t, Layout{Services: pubs, StoreDir: t.TempDir(), Accounts: Accounts{Ledger: "PAY", Domain: "hub"}})
		wantLongPulls(t, s, "PAY", 3*streams)
	})
}

// A pull in an acknowledgement gets its whole batch, and a plain acknowledgement leaves no route.
func TestPullInAcknowledgementGetsItsBatch(t *testing.T) {
	s, people, _ := startWithAllRoles(t)
	ledger, c := connectService(t, s, Ledger), dialAs(t, s.ClientURL(), people['U'])
	for range 2 {
		must(ledger.Request("effects.event.main.charge.settled", []byte("later"), waitTimeout))(t)
	}
	provided := AuditConsumer("main", "auditor")
	must(openFeed(t, ledger).CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: provided}))(t)
	must(openFeed(t, c.Conn).CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "shared"}))(t)
	countRoutes := func() (n int) {
		for _, name := range []string{LedgerAccount, "EFFECTD_ROUTES"} {
			n += must(backendOf(s).nats.Load().LookupAccount(name))(t).NumPendingAllResponses()
		}
		return n
	}
	for _, name := range []string{provided, "shared"} {
		inbox := must(c.SubscribeSync(c.NewInbox()))(t)
		subject, body := consumerAPI+"MSG.NEXT.EFFECT_FEED."+name, "1"
		for _, batch := range []int{1, 2} {
			if err := c.PublishRequest(subject, inbox.Subject, []byte(body)); err != nil {
				t.Fatal(err)
			}
			for range batch {
				subject, body = must(inbox.NextMsg(waitTimeout))(t).Reply, `+NXT {"batch":2}`
			}
		}
		const acks = 100
		before := countRoutes()
		for range acks {
			must(c.Request(subject, nil, waitTimeout))(t)
		}
		// The server removes the last route just after it has delivered the reply.
		if grown := countRoutes() - before; grown > 2 {
			t.Errorf("%s: new routes after %d acknowledgements = %d, want none", name, acks, grown)
		}
	}
}
