package embedded_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// consumers lists those of a stream that are of users, and "mine".
func (x *external) consumers(stream string) (names []string) {
	x.Helper()
	s, err := x.connect().Stream(x.Context(), stream)
	if err != nil {
		x.Fatal(err)
	}
	list := s.ConsumerNames(x.Context())
	for name := range list.Name() {
		if name == "mine" || strings.Contains(name, "-") { // neither what a node tails the log with, nor what it dispatches by
			names = append(names, name)
		}
	}
	if err := list.Err(); err != nil {
		x.Fatal(err)
	}
	slices.Sort(names)
	return names
}

// Who reads a stream has a consumer as long as it is a user who may, and nobody
// else's consumer is touched (SPEC 12).
func TestConsumersOfUsers(t *testing.T) {
	t.Parallel()
	r := running(t, newService(t))
	r.stop()
	x := r.external()
	stream, err := x.connect().Stream(t.Context(), wire.LogStream)
	if err == nil {
		_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "mine", AckPolicy: jetstream.AckExplicitPolicy})
	}
	if err != nil {
		t.Fatal(err)
	}
	r.start()
	are := func(log, denials []string) {
		t.Helper()
		if got := x.consumers(wire.LogStream); !slices.Equal(got, append(log, "mine")) {
			t.Errorf("the log has the consumers %v", got)
		}
		if got := x.consumers(wire.DenialStream); !slices.Equal(got, denials) {
			t.Errorf("the denials have the consumers %v", got)
		}
	}
	are([]string{"audit-main-auditor"}, []string{"denials-main-auditor", "denials-main-operator"})
	h := r.home()
	r.known("second", events.RoleAuditor)
	_, _, err = h.AddUser(home.NewUser{Tenant: "other-one", Principal: "auditor", Role: events.RoleAuditor})
	if err != nil {
		t.Fatal(err)
	}
	r.reload()
	are([]string{"audit-main-auditor", "audit-main-second", "audit-other=one-auditor"},
		[]string{"denials-main-auditor", "denials-main-operator", "denials-main-second", "denials-other=one-auditor"})
	if err := h.RemoveUser("main", "second"); err != nil {
		t.Fatal(err)
	}
	r.reload()
	are([]string{"audit-main-auditor", "audit-other=one-auditor"}, []string{"denials-main-auditor", "denials-main-operator", "denials-other=one-auditor"})
	// Who comes back as somebody else, while no node runs.
	r.stop()
	if err := h.RemoveUser("main", "auditor"); err != nil {
		t.Fatal(err)
	}
	r.addUser("auditor", events.RoleOperator)
	r.start()
	are([]string{"audit-other=one-auditor"}, []string{"denials-main-auditor", "denials-main-operator", "denials-other=one-auditor"})
}

// The next auditor of a name begins at the beginning, not where the former one had come to;
// the same one with another key goes on. Who does not read the log has no consumer of it.
func TestConsumerOfNextUser(t *testing.T) {
	t.Parallel()
	r := running(t, newService(t))
	h := r.home()
	if _, _, err := h.AddUser(home.NewUser{Principal: "blind", Role: events.RoleAuditor, NoLog: true}); err != nil {
		t.Fatal(err)
	}
	r.reload()
	left := func() (n uint64) { // what the auditor reads next, from a stopped node
		r.store(func(js jetstream.JetStream) {
			c, err := js.Consumer(t.Context(), wire.LogStream, "audit-main-auditor")
			if err != nil {
				t.Fatal(err)
			}
			batch, err := c.Fetch(1, jetstream.FetchMaxWait(patience))
			if err != nil {
				t.Fatal(err)
			}
			for m := range batch.Messages() {
				meta, err := m.Metadata()
				if err == nil {
					err = m.DoubleAck(t.Context())
				}
				if err != nil {
					t.Fatal(err)
				}
				n = meta.Sequence.Stream
			}
			for stream, want := range map[string]bool{wire.LogStream: false, wire.FeedStream: false, wire.HeadStream: true} {
				if _, err := js.Consumer(t.Context(), stream, "audit-main-blind"); (err == nil) != want {
					t.Errorf("a consumer of %s: %v", stream, err)
				}
			}
		})
		return n
	}
	r.stop()
	if first, second := left(), left(); first != 1 || second != 2 {
		t.Fatalf("it reads %d, then %d", first, second)
	}
	rotated, err := h.Rotate("main", "auditor", "")
	if err == nil {
		err = rotated.Finish()
	}
	if err != nil {
		t.Fatal(err)
	}
	r.start()
	r.stop()
	if got := left(); got != 3 {
		t.Errorf("with another key it goes on at %d", got)
	}
	if err := h.RemoveUser("main", "auditor"); err != nil {
		t.Fatal(err)
	}
	r.addUser("auditor", events.RoleAuditor)
	r.start()
	r.stop()
	if got := left(); got != 1 {
		t.Errorf("the next auditor begins at %d", got)
	}
}
