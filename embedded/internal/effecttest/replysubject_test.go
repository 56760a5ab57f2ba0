package effecttest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// forEachLayout runs a test on the embedded server, and on an external one with two nodes.
func forEachLayout(t *testing.T, test func(*testing.T, *testnode.Fixture)) {
	t.Parallel()
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		test(t, testnode.Start(t, testnode.NewService(t)))
	})
	t.Run("external", func(t *testing.T) {
		t.Parallel()
		_, leader, _ := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
		test(t, leader)
	})
}

func subscribeToInbox(t *testing.T, nc *nats.Conn, subject string) *nats.Subscription {
	t.Helper()
	sub, err := nc.SubscribeSync(subject)
	testnode.Must(t, err)
	testnode.Must(t, nc.FlushTimeout(testnode.WaitTimeout))
	return sub
}

// A request that names another user's inbox, or no inbox, is not served. A command becomes a denial.
func TestNodeRepliesOnlyToCallersInbox(t *testing.T) {
	forEachLayout(t, func(t *testing.T, r *testnode.Fixture) {
		producer, executor, operator := r.UserClient("producer").Conn(), r.UserClient("executor").Conn(), r.NewClient("operator").Conn()
		const foreign = "_INBOX.main.operator.x"
		heard := subscribeToInbox(t, operator, foreign)
		submit, body := wire.APISubject("main", "producer", wire.EffectSubmit), events.CanonicalOf(testnode.NewChargeRequest("r", "forged", 1))
		forged := []string{foreign, "_INBOX.main.producer2.x", "_INBOX.other.producer.x", "_INBOX._.dispatch.x", "_INBOX._.ledger.probe.x",
			wire.RequestsSubject("main", "other"), wire.APISubject("main", "operator", wire.LedgerPause), wire.ExecSubject("main", "ship"), wire.LogSubject}
		for _, reply := range forged {
			testnode.Must(t, producer.PublishRequest(submit, reply, body))
		}
		testnode.Must(t, producer.PublishRequest(wire.APISubject("main", "producer", wire.LedgerStatus), foreign, []byte("{}")))
		authority := wire.AuthoritySubject("main", "ship")
		testnode.Must(t, executor.PublishRequest(authority, foreign, []byte("{}")))
		if _, err := executor.Request(authority, []byte("{}"), testnode.WaitTimeout); err != nil {
			t.Errorf("an executor's own request: %v, want a reply", err)
		}
		if e := testnode.MustCall(t, testnode.NewSubmitCall(r.UserClient("producer"), "forged")); e.Repeat {
			t.Fatal("a request with a forged reply subject created an effect, want none")
		}
		testnode.Eventually(t, "the denials are stored", func() bool { return len(r.ListDenials()) >= len(forged) })
		for _, d := range r.ListDenials() {
			if d.Verb != wire.EffectSubmit || !strings.Contains(d.Message, "_INBOX.main.producer") {
				t.Errorf("denial = %+v, want one of effect.submit that names the inbox", d)
			}
		}
		testnode.Must(t, operator.FlushTimeout(testnode.WaitTimeout))
		if m, err := heard.NextMsg(0); err == nil {
			t.Errorf("the operator received %s, want nothing", m.Data)
		}
	})
}

// JetStream sends its reply to any subject. On another user's command, it leaves no denial.
func TestAcknowledgementIsNotAnotherUsersCommand(t *testing.T) {
	forEachLayout(t, func(t *testing.T, r *testnode.Fixture) {
		producer := r.UserClient("producer").Conn()
		body := events.CanonicalOf(testnode.NewQueuedChargeRequest("r", 1))
		testnode.Must(t, producer.PublishRequest(wire.RequestsSubject("main", "producer"), wire.APISubject("main", "operator", wire.TaskOpen), body))
		r.Enqueue("producer", testnode.NewQueuedChargeRequest("r", 2)) // acknowledged after the first
		testnode.Must(t, producer.Publish(wire.APISubject("main", "producer", wire.TaskOpen), []byte(`{"causal_id":"last"}`)))
		testnode.Eventually(t, "the last denial is stored", func() bool { all := r.ListDenials(); return len(all) > 0 && all[0].CausalID == "last" })
		if all := r.ListDenials(); len(all) != 1 {
			t.Errorf("denials = %+v, want only the producer's", all)
		}
	})
}

// A client without a library may use one reply subject for all requests, whichever node serves them.
func TestOneReplySubjectServesManyRequests(t *testing.T) {
	forEachLayout(t, func(t *testing.T, r *testnode.Fixture) {
		key, err := nats.NkeyOptionFromSeed(filepath.Join(r.Dir, "keys", "producer.nk"))
		testnode.Must(t, err)
		producer, err := nats.Connect(r.Node.Ready().NATSURL, key, nats.CustomInboxPrefix("_INBOX.main.producer"), nats.Timeout(testnode.WaitTimeout))
		testnode.Must(t, err)
		defer producer.Close()
		for range 4 {
			replies := subscribeToInbox(t, producer, producer.NewInbox())
			for range 25 {
				for verb, body := range map[wire.Verb][]byte{wire.LedgerStatus: []byte("{}"), wire.EffectSubmit: events.CanonicalOf(testnode.NewChargeRequest("r", "same", 1))} {
					testnode.Must(t, producer.PublishRequest(wire.APISubject("main", "producer", verb), replies.Subject, body))
					m, err := replies.NextMsg(testnode.WaitTimeout)
					if err != nil || m.Header.Get(wire.HeaderError) != "" {
						t.Fatalf("%s: reply = %v, %v, want a result", verb, m, err)
					}
				}
			}
		}
	})
}

// A request can outlast its user, whose inbox then belongs to the name's next user.
func TestNamesNextUserHearsNoLateReply(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	r.WriteFile("policy.cedar", testnode.LargeChargePolicy)
	r.Start()
	r.OpenTask("shop", 1_000_000)
	r.AddUserAndReload("ana", events.RoleOperator)
	waiting, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "large", 2000), Wait: wire.WaitNone})
	testnode.Must(t, err)
	former := r.NewClient("ana").Conn()
	subject, inbox := wire.APISubject("main", "ana", wire.EffectGet), former.NewInbox()
	get := wire.GetRequest{EffectID: waiting.EffectID, Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()}
	testnode.Must(t, former.PublishRequest(subject, inbox, events.CanonicalOf(get)))
	_, err = former.Request(subject, events.CanonicalOf(wire.GetRequest{EffectID: waiting.EffectID}), testnode.WaitTimeout)
	testnode.Must(t, err)

	testnode.Must(t, r.OpenHome().RemoveUser("main", "ana"))
	r.Reload()
	r.AddUserAndReload("ana", events.RoleOperator)
	heard := subscribeToInbox(t, r.NewClient("ana").Conn(), inbox)
	_, err = r.Approve(r.ListPending("approver")[0])
	testnode.Must(t, err)
	if m, err := heard.NextMsg(testnode.WaitTimeout); err != nil || strings.Contains(string(m.Data), string(waiting.EffectID)) {
		t.Errorf("the next user received %v, %v, want a refusal without the effect", m, err)
	}
}
