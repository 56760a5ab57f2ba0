package embedded_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/feed"
)

// checkFeed waits until the feed has caught up, and compares its events with the log's
// (specification section 4). It returns the feed's epoch.
func (r *fixture) checkFeed() string {
	r.Helper()
	known := awaitFeed(r, r.userClient("auditor"), readAll(r, r.attachLog()))
	js, err := jetstream.New(r.userClient("auditor").Conn())
	if err != nil {
		r.Fatal(err)
	}
	stream, err := js.Stream(r.Context(), wire.FeedStream)
	if err != nil {
		r.Fatal(err)
	}
	var have []feedMessage
	for state := stream.CachedInfo().State; uint64(len(have)) < state.LastSeq; {
		m, err := stream.GetMsg(r.Context(), uint64(len(have))+1)
		if err != nil {
			r.Fatal(err)
		}
		have = append(have, feedMessage{m.Header, m.Data})
	}
	compareFeed(r, readAll(r, r.attachLog()), have, known)
	return known.Epoch
}

// awaitFeed waits until the feed has caught up with the node and includes the given entries, and
// returns the feed's status.
func awaitFeed(t testing.TB, c *client.Client, entries []events.Stored) wire.Feed {
	t.Helper()
	var s wire.Status
	n := uint64(0)
	for _, e := range entries {
		n += uint64(len(e.Events))
	}
	eventually(t, "the feed has every event", func() (fed bool) {
		var err error
		s, err = c.Status(t.Context()) // Status fails while another node is taking over.
		return err == nil && s.Feed.Behind == 0 && s.Feed.Last >= max(n, 1)
	})
	return s.Feed
}

// A feedMessage is a message read from the feed stream.
type feedMessage struct {
	header nats.Header
	body   []byte
}

// readFeed reads the whole feed.
func readFeed(t testing.TB, js jetstream.JetStream) (have []feedMessage) {
	t.Helper()
	stream, err := js.Stream(t.Context(), wire.FeedStream)
	if err != nil {
		t.Fatal(err)
	}
	last := stream.CachedInfo().State.LastSeq
	consumer, err := stream.OrderedConsumer(t.Context(), jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	messages, err := consumer.Messages()
	if err != nil {
		t.Fatal(err)
	}
	defer messages.Stop()
	for uint64(len(have)) < last {
		m, err := messages.Next(jetstream.NextMaxWait(waitTimeout))
		if err != nil {
			t.Fatal(err)
		}
		if meta, err := m.Metadata(); err != nil || meta.Sequence.Stream != uint64(len(have))+1 {
			t.Fatalf("message %d is missing: %v", len(have)+1, err)
		}
		have = append(have, feedMessage{m.Headers(), m.Data()})
	}
	return have
}

// compareFeed checks that the feed's messages match the events in the log. The feed must contain at
// least known.Last messages. The log is allowed to be longer than the feed, because it was read
// later.
func compareFeed(t testing.TB, entries []events.Stored, have []feedMessage, known wire.Feed) {
	t.Helper()
	if uint64(len(have)) < known.Last {
		t.Fatalf("the feed has %d messages, and had %d", len(have), known.Last)
	}
	number := 0
	for n := range entries {
		e := &entries[n]
		for i := range e.Events {
			at := events.Position{Seq: e.Seq, Index: i}.String()
			if number == len(have) {
				return
			}
			m := have[number]
			number++
			if !bytes.Equal(m.body, events.CanonicalOf(&e.Events[i])) || m.header.Get(feed.HeaderPosition) != at ||
				m.header.Get(nats.MsgIdHdr) != string(e.Events[i].ID) || m.header.Get(feed.HeaderEntrySHA256) != string(e.SHA256) {
				t.Fatalf("message %d is not event %s: %v %s", number, at, m.header, m.body)
			}
		}
	}
	if number < len(have) {
		t.Fatalf("the feed has %d messages, the log %d events", len(have), number)
	}
}

// The feed contains the log's events in order, even after the node restarts, the feed is deleted,
// or an unrelated message is published to it (invariants F1, F2 and F3).
func TestFeedContainsLogEventsInOrder(t *testing.T) {
	t.Parallel()
	r := startFixture(t, newService(t))
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	reply, err := r.userClient("producer").Conn().RequestMsg(&nats.Msg{Subject: "effects.api.main.producer.effect.submit", Header: nats.Header{"traceparent": {parent}},
		Data: []byte(strings.TrimSuffix(newRequestWithPayload(validPayload), "}") + `,"wait":"terminal","timeout_ms":60000}`)}, waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	var e wire.Effect
	if err := json.Unmarshal(reply.Data, &e); err != nil || e.State != wire.StateSettled {
		t.Fatalf("%v: %s", err, reply.Data)
	}
	epoch := r.checkFeed()
	js, err := jetstream.New(r.userClient("auditor").Conn())
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.Stream(t.Context(), wire.FeedStream)
	if err != nil {
		t.Fatal(err)
	}
	m, err := stream.GetLastMsgForSubject(t.Context(), "effects.event.main.charge.settled")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"ce-specversion": "1.0", "ce-id": m.Header.Get("Nats-Msg-Id"), "ce-type": "effectd.settled.v1",
		"ce-source": "/effectd/" + string(r.openHome().LedgerID()), "ce-subject": string(e.EffectID), "ce-datacontenttype": "application/json", "traceparent": parent} {
		if got := m.Header.Get(name); got != want || got == "" {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	r.restart()
	r.submit("r", "c2")
	if again := r.checkFeed(); again != epoch {
		t.Errorf("the feed was rebuilt after a restart: epoch %s, then %s", epoch, again)
	}
	for what, harm := range map[string]func(jetstream.JetStream) error{
		"deleted": func(js jetstream.JetStream) error { return js.DeleteStream(t.Context(), wire.FeedStream) },
		"with a foreign message": func(js jetstream.JetStream) error {
			_, err := js.Publish(t.Context(), "effects.event.main.charge.settled", []byte("{}"))
			return err
		},
	} {
		r.stop()
		r.withStore(func(js jetstream.JetStream) {
			if err := harm(js); err != nil {
				t.Fatal(err)
			}
		})
		r.start()
		r.submit("r", what)
		again := r.checkFeed()
		if again == epoch {
			t.Errorf("%s: the feed keeps its epoch", what)
		}
		epoch = again
	}
}

// An auditor can follow the feed with the standard NATS CLI. The CLI receives new events as they
// are published, and can read earlier events through the auditor's consumer (specification section
// 12).
func TestNATSCLICanFollowFeed(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	command := natsCLIPath(t)
	r := startFixture(t, newService(t))
	r.checkFeed()
	observed := make(chan string, 1)
	go func() {
		out, err := r.runNATSCLI(command, "auditor", "sub", "effects.event.main.charge.>", "--count", "9", "--raw")
		if err != nil {
			out = err.Error()
		}
		observed <- out
	}()
	// Each effect produces five events, so any nine consecutive events include all the events of
	// one effect.
	live := ""
	for n := 0; live == ""; n++ {
		r.submit("r", fmt.Sprint(n))
		select {
		case live = <-observed:
		default:
		}
	}
	for _, typ := range []events.Type{events.TypePrepared, events.TypePermitted, events.TypeAdmitted, events.TypeDispatched, events.TypeSettled} {
		if !strings.Contains(live, `"type":"`+string(typ)+`"`) {
			t.Errorf("the auditor did not receive %s: %s", typ, live)
		}
	}
	r.checkFeed()
	first, err := r.runNATSCLI(command, "auditor", "consumer", "next", wire.FeedStream, natsserver.AuditConsumer("main", "auditor"), "--raw", "--count", "2")
	if err != nil || !strings.Contains(first, `"type":"ledger-opened"`) {
		t.Errorf("%v: %s", err, first)
	}
}
