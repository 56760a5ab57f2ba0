package clustertest

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// listConsumers returns the names of a stream's per-user consumers. The result also includes the
// consumer named "mine", which tests create to represent a consumer that effectd does not manage.
func listConsumers(es *testnode.ExternalServer, stream string) (names []string) {
	es.Helper()
	s, err := es.Connect().Stream(es.Context(), stream)
	if err != nil {
		es.Fatal(err)
	}
	list := s.ConsumerNames(es.Context())
	for name := range list.Name() {
		// Skip the consumers that the node itself uses to tail the log and dispatch effects.
		if name == "mine" || strings.Contains(name, "-") {
			names = append(names, name)
		}
	}
	if err := list.Err(); err != nil {
		es.Fatal(err)
	}
	slices.Sort(names)
	return names
}

// Each user has a consumer on a stream for as long as that user is allowed to read the stream.
// Consumers that effectd did not create are left untouched (specification section 12).
func TestConsumersStayInSyncWithUserList(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	stream, err := x.Connect().Stream(t.Context(), wire.LogStream)
	if err == nil {
		_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "mine", AckPolicy: jetstream.AckExplicitPolicy})
	}
	if err != nil {
		t.Fatal(err)
	}
	r.Start()
	wantConsumers := func(log, denials []string) {
		t.Helper()
		if got := listConsumers(x, wire.LogStream); !slices.Equal(got, append(log, "mine")) {
			t.Errorf("the log has the consumers %v", got)
		}
		if got := listConsumers(x, wire.DenialStream); !slices.Equal(got, denials) {
			t.Errorf("the denials have the consumers %v", got)
		}
	}
	wantConsumers([]string{"audit-main-auditor"}, []string{"denials-main-auditor", "denials-main-operator"})
	h := r.OpenHome()
	r.AddUserAndReload("second", events.RoleAuditor)
	_, _, err = h.AddUser(home.NewUser{Tenant: "other-one", Principal: "auditor", Role: events.RoleAuditor, Log: true})
	if err != nil {
		t.Fatal(err)
	}
	r.Reload()
	wantConsumers([]string{"audit-main-auditor", "audit-main-second", "audit-other=one-auditor"},
		[]string{"denials-main-auditor", "denials-main-operator", "denials-main-second", "denials-other=one-auditor"})
	if err := h.RemoveUser("main", "second"); err != nil {
		t.Fatal(err)
	}
	r.Reload()
	wantConsumers([]string{"audit-main-auditor", "audit-other=one-auditor"}, []string{"denials-main-auditor", "denials-main-operator", "denials-other=one-auditor"})
	// While the node is stopped, replace the auditor with an operator that has the same name.
	r.Stop()
	if err := h.RemoveUser("main", "auditor"); err != nil {
		t.Fatal(err)
	}
	r.AddUser("auditor", events.RoleOperator)
	r.Start()
	wantConsumers([]string{"audit-other=one-auditor"}, []string{"denials-main-auditor", "denials-main-operator", "denials-other=one-auditor"})
}

// A new auditor who reuses the name of a removed auditor starts reading at the beginning of the
// log, whereas an auditor whose key was only rotated resumes at the same position. An auditor
// without access to the log does not get a log consumer at all.
func TestReusedNameGetsNewConsumer(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	h := r.OpenHome()
	if _, _, err := h.AddUser(home.NewUser{Principal: "blind", Role: events.RoleAuditor, NoLog: true}); err != nil {
		t.Fatal(err)
	}
	r.Reload()
	left := func() (n uint64) { // returns the sequence of the auditor's next message
		r.WithStore(func(js jetstream.JetStream) {
			c, err := js.Consumer(t.Context(), wire.LogStream, "audit-main-auditor")
			if err != nil {
				t.Fatal(err)
			}
			batch, err := c.Fetch(1, jetstream.FetchMaxWait(testnode.WaitTimeout))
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
	r.Stop()
	if first, second := left(), left(); first != 1 || second != 2 {
		t.Fatalf("read sequence %d, then %d, want 1 and 2", first, second)
	}
	rotated, err := h.RotateUntil("main", "auditor", "", 0)
	if err == nil {
		err = rotated.Finish()
	}
	if err != nil {
		t.Fatal(err)
	}
	r.Start()
	r.Stop()
	if got := left(); got != 3 {
		t.Errorf("after the key rotation the consumer resumes at %d, want 3", got)
	}
	if err := h.RemoveUser("main", "auditor"); err != nil {
		t.Fatal(err)
	}
	r.AddUser("auditor", events.RoleAuditor)
	r.Start()
	r.Stop()
	if got := left(); got != 1 {
		t.Errorf("the next auditor begins at %d", got)
	}
}
