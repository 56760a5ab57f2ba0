package effecttest

import (
	"encoding/json/v2"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The feed contains the log's events in order, even after the node restarts, the feed is deleted,
// or an unrelated message is published to it (invariants F1, F2 and F3).
func TestFeedContainsLogEventsInOrder(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	reply, err := r.UserClient("producer").Conn().RequestMsg(&nats.Msg{Subject: "effects.api.main.producer.effect.submit", Header: nats.Header{"traceparent": {parent}},
		Data: []byte(strings.TrimSuffix(newRequestWithPayload(validPayload), "}") + `,"wait":"terminal","timeout_ms":60000}`)}, testnode.WaitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	var e wire.Effect
	if err := json.Unmarshal(reply.Data, &e); err != nil || e.State != wire.StateSettled {
		t.Fatalf("%v: %s", err, reply.Data)
	}
	epoch := r.CheckFeed()
	js, err := jetstream.New(r.UserClient("auditor").Conn())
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
		"ce-source": "/effectd/" + string(r.OpenHome().LedgerID()), "ce-subject": string(e.EffectID), "ce-datacontenttype": "application/json", "traceparent": parent} {
		if got := m.Header.Get(name); got != want || got == "" {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	r.Restart()
	r.Submit("r", "c2")
	if again := r.CheckFeed(); again != epoch {
		t.Errorf("the feed was rebuilt after a restart: epoch %s, then %s", epoch, again)
	}
	for what, harm := range map[string]func(jetstream.JetStream) error{
		"deleted": func(js jetstream.JetStream) error { return js.DeleteStream(t.Context(), wire.FeedStream) },
		"with a foreign message": func(js jetstream.JetStream) error {
			_, err := js.Publish(t.Context(), "effects.event.main.charge.settled", []byte("{}"))
			return err
		},
	} {
		r.Stop()
		r.WithStore(func(js jetstream.JetStream) {
			if err := harm(js); err != nil {
				t.Fatal(err)
			}
		})
		r.Start()
		r.Submit("r", what)
		again := r.CheckFeed()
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
	r := testnode.Start(t, testnode.NewService(t))
	r.CheckFeed()
	observed := make(chan string, 1)
	go func() {
		out, err := runNATSCLI(r, command, "auditor", "sub", "effects.event.main.charge.>", "--count", "9", "--raw")
		if err != nil {
			out = err.Error()
		}
		observed <- out
	}()
	// Each effect produces five events, so any nine consecutive events include all the events of
	// one effect.
	live := ""
	for n := 0; live == ""; n++ {
		r.Submit("r", fmt.Sprint(n))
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
	r.CheckFeed()
	first, err := runNATSCLI(r, command, "auditor", "consumer", "next", wire.FeedStream, natsserver.AuditConsumer("main", "auditor"), "--raw", "--count", "2")
	if err != nil || !strings.Contains(first, `"type":"ledger-opened"`) {
		t.Errorf("%v: %s", err, first)
	}
}
