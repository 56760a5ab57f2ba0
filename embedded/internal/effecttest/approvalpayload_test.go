package effecttest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// startProtectedApprovals starts a ledger whose protected charges need two approvers from finance.
func startProtectedApprovals(t *testing.T) *testnode.Fixture {
	r := testnode.New(t, testnode.NewService(t), testnode.ProtectedPayloadEdits...)
	r.WriteFile("policy.cedar", `permit (principal, action, resource);
@approvals("2") @approvers("finance") forbid (principal, action == Action::"commit", resource);`)
	for name, tenant := range map[events.Principal]events.Tenant{"ana": "main", "ben": "main", "eve": "eu"} {
		_, _, err := r.OpenHome().AddUser(home.NewUser{Tenant: tenant, Principal: name, Role: events.RoleApprover, Groups: []string{"finance"}})
		testnode.Must(t, err)
	}
	r.Start()
	r.OpenTask("shop", 100_000)
	return r
}

func TestOnlyAnAwaitedApproverSeesAProtectedPayload(t *testing.T) {
	t.Parallel()
	r := startProtectedApprovals(t)
	request := testnode.NewProtectedCharge("r", "c")
	e, err := r.TrySubmit(request, wire.WaitNone)
	testnode.Must(t, err)
	users, err := r.OpenHome().Users()
	testnode.Must(t, err)
	wantReaders := func(when, want string) {
		t.Helper()
		var got string
		for _, u := range users {
			if u.Role != events.RoleApprover && u.Role != events.RoleOperator && u.Role != events.RoleAuditor {
				continue
			}
			c, err := client.Dial(r.Node.Ready().NATSURL, r.OpenHome().SeedFile(u), u.Tenant, u.Principal)
			testnode.Must(t, err)
			var replies []any
			add := func(reply any, _ error) { replies = append(replies, reply) } // a refusal shows nothing
			if u.Role == events.RoleApprover {
				add(c.Pending(t.Context(), wire.PendingRequest{}))
				add(c.Pending(t.Context(), wire.PendingRequest{EffectID: e.EffectID}))
			}
			add(c.Get(t.Context(), wire.GetRequest{EffectID: e.EffectID}))
			add(client.Call[wire.HistoryRequest, wire.History](t.Context(), c, wire.EffectHistory, wire.HistoryRequest{EffectID: e.EffectID}))
			c.Close()
			for _, reply := range replies {
				if strings.Contains(string(events.CanonicalOf(&reply)), testnode.ProtectedNote) {
					got += " " + string(u.Principal)
				}
			}
		}
		if got != want {
			t.Errorf("replies with the payload %s went to%s, want%s", when, got, want)
		}
	}
	approve := func(who string) {
		t.Helper()
		p := r.ListPending(who)[0]
		if string(p.Payload) != string(request.Payload) {
			t.Errorf("payload = %s, want %s", p.Payload, request.Payload)
		}
		reply, err := r.UserClient(who).Approve(t.Context(), r.NewSignedDecision(who, p.EffectID, p.Statement))
		if err != nil || strings.Contains(testnode.FormatEffect(reply), testnode.ProtectedNote) {
			t.Fatalf("reply = %s, %v; want one without the payload", testnode.FormatEffect(reply), err)
		}
	}
	wantReaders("at first", " ana ana ben ben")
	approve("ana")
	wantReaders("after one approval", " ben ben")
	approve("ben")
	wantReaders("after the decision", "")
	testnode.WantSettled(t, r.AwaitOutcome(e.EffectID), events.OutcomeSucceeded)
}

// The payload that an approver sees is the one in the binding, or there is nothing to sign.
func TestPayloadThatCannotBeShownCannotBeApproved(t *testing.T) {
	t.Parallel()
	r := startProtectedApprovals(t)
	for _, step := range []string{"lost", "swapped", "intact"} {
		request := testnode.NewProtectedCharge("r", step)
		request.Payload = events.Raw(strings.Replace(string(request.Payload), testnode.ProtectedNote, step, 1))
		e, err := r.TrySubmit(request, wire.WaitNone)
		testnode.Must(t, err)
		if _, err := r.UserClient("operator").Shred(t.Context(), wire.EffectReasonRequest{EffectID: e.EffectID}); err == nil {
			t.Fatal("a waiting effect's payload was shredded, want a refusal")
		}
	}
	r.Stop()
	r.WithStore(func(js jetstream.JetStream) {
		s, err := js.Stream(t.Context(), wire.PayloadStream)
		testnode.Must(t, err)
		swapped, err := s.GetMsg(t.Context(), 2)
		testnode.Must(t, err)
		intact, err := s.GetMsg(t.Context(), 3)
		testnode.Must(t, err)
		testnode.Must(t, s.DeleteMsg(t.Context(), 1))
		testnode.Must(t, s.DeleteMsg(t.Context(), 2))
		_, err = js.Publish(t.Context(), swapped.Subject, intact.Data)
		testnode.Must(t, err)
	})
	r.Start()
	all := r.ListPending("ana")
	if len(all) != 3 || all[0].Payload == nil || all[0].Statement == "" {
		t.Fatalf("pending = %+v, want three, the newest with its payload and statement", all)
	}
	for i, want := range map[int]string{1: "altered", 2: "gone"} {
		p := all[i]
		if p.Payload != nil || p.Statement != "" || !strings.Contains(p.PayloadError, want) {
			t.Errorf("payload = %s, statement = %q, error = %q; want only an error with %q", p.Payload, p.Statement, p.PayloadError, want)
		}
		if _, err := r.UserClient("ana").Deny(t.Context(), r.NewSignedDecision("ana", p.EffectID, p.DenyStatement)); err != nil {
			t.Errorf("denying: %v, want success", err)
		}
	}
}

func TestLargeProtectedPayloadsArePaged(t *testing.T) {
	t.Parallel()
	r := startProtectedApprovals(t)
	const effects = 50
	for i := range effects {
		request := testnode.NewProtectedCharge("r", fmt.Sprint(i))
		request.Payload = events.Raw(strings.Replace(string(request.Payload), testnode.ProtectedNote, strings.Repeat("x", 50_000), 1))
		_, err := r.TrySubmit(request, wire.WaitNone)
		testnode.Must(t, err)
	}
	seen := map[events.EffectID]bool{}
	for request, more := (wire.PendingRequest{Limit: 500}), true; more; {
		page, err := r.UserClient("ana").Pending(t.Context(), request)
		testnode.Must(t, err)
		for _, p := range page.Pending {
			if seen[p.EffectID] || len(p.Payload) < 50_000 {
				t.Errorf("effect %s is repeated, or has only %d bytes of its payload", p.EffectID, len(p.Payload))
			}
			seen[p.EffectID] = true
		}
		request.Cursor, more = page.Cursor, page.Cursor != ""
	}
	if len(seen) != effects {
		t.Errorf("the pages have %d effects, want %d", len(seen), effects)
	}
}
