package effecttest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func isConsumerChange(subject string) bool {
	return strings.HasPrefix(subject, "$JS.API.CONSUMER.") && !strings.Contains(subject, ".MSG.NEXT.")
}

// wantConsumerRefusal checks that an auditor's request gets an error of the JetStream API.
func wantConsumerRefusal(t *testing.T, nc *nats.Conn, subject, want string) {
	t.Helper()
	m, err := nc.Request(subject, nil, testnode.WaitTimeout)
	if err != nil {
		t.Errorf("%s: %v, want a refusal", subject, err)
	} else if !strings.Contains(string(m.Data), `"err_code":10003`) || !strings.Contains(string(m.Data), want) {
		t.Errorf("%s: reply = %s, want a refusal with %q", subject, m.Data, want)
	}
}

// tryConsumers makes every kind of request to the named consumers of the feed, none of which may
// arrive.
func tryConsumers(t *testing.T, nc *nats.Conn, names []string) {
	for _, name := range names {
		for subject, body := range map[string]string{
			"$JS.API.CONSUMER.MSG.NEXT.EFFECT_FEED." + name: `{"no_wait":true}`,
			"$JS.ACK.EFFECT_FEED." + name + ".1.1.1.1.0":    "+ACK",
		} {
			if m, err := nc.Request(subject, []byte(body), testnode.WaitTimeout); !errors.Is(err, nats.ErrNoResponders) {
				t.Errorf("%s: reply = %v, %v, want no responders", subject, m, err)
			}
		}
		for _, verb := range []string{"CREATE", "DELETE", "PAUSE", "RESET", "UNPIN"} {
			wantConsumerRefusal(t, nc, "$JS.API.CONSUMER."+verb+".EFFECT_FEED."+name, "reserved")
		}
	}
}

// An auditor who keeps trying reaches neither another user's consumer nor the notifier's, and hears
// no reply to another user or to the node (invariants N5 and N9 of natsserver).
func TestAuditorTakesNothingWhileUsersAndSettingsChange(t *testing.T) {
	t.Parallel()
	receiver := newNotifyReceiver(t)
	r := testnode.New(t, testnode.NewService(t))
	r.AddUser("thief", events.RoleAuditor)
	others := []string{"audit-main-auditor", "audit-main-ana", "audit-main-ben", "notify"}
	openFeed := func(who string) jetstream.Stream {
		t.Helper()
		js, err := jetstream.New(r.UserClient(who).Conn(), jetstream.WithDefaultTimeout(testnode.WaitTimeout))
		testnode.Must(t, err)
		feed, err := js.Stream(t.Context(), wire.FeedStream)
		testnode.Must(t, err)
		return feed
	}
	awaitConsumer := func(name string) {
		t.Helper()
		feed := openFeed("thief")
		testnode.Eventually(t, name+" exists", func() bool { _, err := feed.Consumer(t.Context(), name); return err == nil })
	}
	wantFirstEvent := func(who, name string) {
		t.Helper()
		awaitConsumer(name)
		c, err := openFeed(who).Consumer(t.Context(), name)
		testnode.Must(t, err)
		m, err := c.Next(jetstream.FetchMaxWait(testnode.WaitTimeout))
		testnode.Must(t, err)
		if meta, err := m.Metadata(); err != nil || meta.Sequence.Stream != 1 || meta.Sequence.Consumer != 1 {
			t.Errorf("first delivery of %s = %+v, %v, want the first event", name, meta, err)
		}
	}
	// whileTrying starts the node, and makes changes while the thief tries on one connection.
	whileTrying := func(change func()) {
		r.Start()
		defer r.Stop()
		nc, _ := dialRaw(r, "thief")
		defer nc.Close()
		listener, _ := dialRaw(r, "thief")
		defer listener.Close()
		heard, err := listener.SubscribeSync("_INBOX.>")
		testnode.Must(t, errors.Join(err, listener.FlushTimeout(testnode.WaitTimeout)))
		done := make(chan struct{})
		var thief sync.WaitGroup
		defer thief.Wait()
		defer close(done)
		thief.Go(func() {
			for !t.Failed() {
				tryConsumers(t, nc, others)
				select {
				case <-done:
					return
				case <-time.After(5 * time.Millisecond):
				}
			}
		})
		r.CheckFeed()
		change()
		// This includes the consumer with which a starting node has checked the feed.
		var existing []string
		for name := range openFeed("thief").ConsumerNames(t.Context()).Name() {
			if name != "audit-main-thief" && !strings.HasPrefix(name, "mine") {
				existing = append(existing, name)
			}
		}
		tryConsumers(t, nc, existing)
		last := nats.NewInbox()
		testnode.Must(t, nc.PublishRequest("effects.api.main.thief.ledger.status", last, nil))
		for {
			m, err := heard.NextMsg(testnode.WaitTimeout)
			testnode.Must(t, err)
			if m.Subject == last {
				break
			}
			if !strings.HasPrefix(m.Subject, "_INBOX.main.thief.") {
				t.Errorf("the auditor heard a message on %s, want only its own replies", m.Subject)
			}
		}
		if n := nc.Stats().Reconnects; n != 0 {
			t.Errorf("the unchanged auditor reconnected %d times, want 0", n)
		}
	}
	shared := 0
	edit := func(name events.Principal, change func(*events.User)) {
		t.Helper()
		users, err := r.OpenHome().Users()
		testnode.Must(t, err)
		change(&users[slices.IndexFunc(users, func(u events.User) bool { return u.Principal == name })])
		testnode.Must(t, r.OpenHome().SetUsers(users))
		r.Reload()
	}
	share := func() { // this also renews the routes
		t.Helper()
		shared++
		name := fmt.Sprint("mine", shared)
		_, err := openFeed("thief").CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: name})
		testnode.Must(t, err)
		wantFirstEvent("auditor", name)
	}

	whileTrying(func() {
		r.AddUserAndReload("ana", events.RoleAuditor)
		share()
		wantFirstEvent("ana", "audit-main-ana")
		edit("ana", func(u *events.User) { u.Principal = "ben" })
		testnode.Must(t, os.Rename(filepath.Join(r.Dir, "keys", "ana.nk"), filepath.Join(r.Dir, "keys", "ben.nk")))
		share()
		wantFirstEvent("ben", "audit-main-ben")
		r.AddUserAndReload("ana", events.RoleProducer)
		edit("ana", func(u *events.User) { u.Role = events.RoleAuditor })
		share()
		r.CloseClients()
		wantFirstEvent("ana", "audit-main-ana")
		testnode.Must(t, r.OpenHome().RemoveUser("main", "ben"))
		r.Reload()
	})

	r.WriteFile("effectd.yaml", "notify: {url: \""+receiver.URL+"\", on: [pause]}\n")
	whileTrying(func() {
		awaitConsumer("notify")
		share()
		_, err := r.UserClient("operator").Pause(t.Context(), wire.PauseRequest{Reason: "maintenance"})
		testnode.Must(t, err)
		testnode.Eventually(t, "the pause is notified", func() bool { return receiver.count("pause", "maintenance") > 0 })
	})

	r.WriteFile("effectd.yaml", "")
	whileTrying(func() {
		awaitConsumer("notify") // left over
		share()
		wantFirstEvent("auditor", "audit-main-auditor")
	})

	r.WithStore(func(js jetstream.JetStream) { // a foreign message makes the node rebuild the feed
		_, err := js.Publish(t.Context(), "effects.event.main.charge.settled", []byte("{}"))
		testnode.Must(t, err)
	})
	whileTrying(func() {
		if _, err := openFeed("thief").Consumer(t.Context(), "mine1"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
			t.Errorf("shared consumer of the former feed: %v, want %v", err, jetstream.ErrConsumerNotFound)
		}
		share()
		wantFirstEvent("auditor", "audit-main-auditor")
	})
}
