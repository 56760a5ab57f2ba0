package effecttest

import (
	"encoding/json/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// An invalid queued request is denied with the appropriate error code. The denial does not reveal
// payload values, and later requests are not blocked (invariants I4 and I5).
func TestInvalidQueuedRequestDoesNotBlockQueue(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	r.Enqueue("producer", testnode.NewQueuedChargeRequest("first", 0))
	secret := "s3cr3t"
	want := []string{}
	poison := func(code wire.Code, body string) {
		t.Helper()
		r.EnqueueRaw("producer", body)
		want = append([]string{string(code)}, want...)
	}
	poison(wire.InvalidPayload, `{"task_id": `+secret)
	poison(wire.InvalidPayload, `{"a":"`+secret+`","a":1}`)
	poison(wire.InvalidPayload, "\xff\xfe"+secret)
	poison(wire.InvalidRequest, `["`+secret+`"]`)
	poison(wire.InvalidRequest, ``)
	valid := func(change string, to string) string {
		text, err := json.Marshal(testnode.NewQueuedChargeRequest("bad", len(want)))
		if err != nil {
			t.Fatal(err)
		}
		return strings.Replace(string(text), change, to, 1)
	}
	poison(wire.InvalidRequest, valid(`{`, `{"password":"`+secret+`",`))
	poison(wire.UnknownOperation, valid(`"charge"`, `"refund"`))
	poison(wire.UnknownTask, valid(`"shop"`, `"other"`))
	poison(wire.InputSchemaViolation, valid(`"a-1"`, `"a-1","`+secret+`":"`+secret+`"`))
	poison(wire.BudgetExceeded, valid(`"amount":`, `"amount":99999999`))
	poison(wire.BindingMismatch, strings.Replace(valid(`"causal_id":"10"`, `"causal_id":"0"`), `"bad"`, `"first"`, 1))
	r.Enqueue("producer", testnode.NewQueuedChargeRequest("last", 0))
	testnode.WantSettled(t, r.AwaitQueuedOutcome("last", "0"), events.OutcomeSucceeded)
	testnode.WantSettled(t, r.AwaitQueuedOutcome("first", "0"), events.OutcomeSucceeded)
	r.AwaitEmptyQueue()
	got := []string{}
	for i, d := range r.ListDenials() {
		got = append(got, string(d.Code))
		if d.V != 1 || d.Tenant != "main" || d.Principal != "producer" || d.Verb != wire.EffectSubmit || d.Message == "" || d.Time == 0 ||
			d.RequestSeq != uint64(len(want)+1-i) {
			t.Errorf("denial = %+v, want the producer's effect.submit number %d, with a message and a time", d, len(want)+1-i)
		}
		if text := string(events.CanonicalOf(d)); strings.Contains(text, secret) && d.Code != wire.InputSchemaViolation {
			t.Errorf("the denial reveals a value: %s", text)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("denied with %v, want %v", got, want)
	}
	s.CheckSends(t, 2)
}

// A refused request is stored as a denial only if the refusal is not recorded in the log
// (specification sections 7, 12).
func TestEndpointRefusalsAreStoredAsDenials(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	_, seed, err := r.OpenHome().AddUser(home.NewUser{Tenant: "other", Principal: "auditor", Role: events.RoleAuditor})
	if err != nil {
		t.Fatal(err)
	}
	r.Start()
	r.OpenTask("shop", 1000)
	r.Submit("r", "c")
	e, err := r.UserClient("producer").Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	p := r.UserClient("producer")
	_, err = p.Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: "01NONE", Reason: "x"})
	testnode.WantRefusal(t, err, wire.UnknownEffect)
	_, err = p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "c", 6)})
	testnode.WantRefusal(t, err, wire.BindingMismatch)
	_, err = p.Admit(t.Context(), wire.AdmitRequest{EffectID: e.EffectID, BindingDigest: e.BindingDigest, SealedContext: testnode.NewSealedContext("r", "other")})
	testnode.WantRefusal(t, err, wire.EffectContextMismatch) // this refusal is recorded in the log
	_, err = p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "none", Operation: "charge",
		Payload: events.Raw(`{}`), SealedContext: testnode.NewSealedContext("r", "d")}})
	testnode.WantRefusal(t, err, wire.UnknownTask)
	testnode.Eventually(t, "three denials are kept", func() bool { return len(r.ListDenials()) >= 3 })
	got := []string{}
	for _, d := range r.ListDenials() {
		got = append(got, strings.TrimSpace(string(d.Verb)+" "+string(d.Code)+" "+string(d.RunID)+" "+string(d.CausalID)))
	}
	slices.Sort(got)
	if want := []string{"effect.submit binding_mismatch r c", "effect.submit unknown_task r d", "effect.withdraw unknown_effect"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	// Read the denials both through the paginated API and through the consumers that effectd
	// created.
	page, err := r.UserClient("auditor").Denials(t.Context(), wire.DenialListRequest{Limit: 2})
	if err != nil || len(page.Items) != 2 || page.Cursor == "" {
		t.Fatalf("%v %+v", err, page)
	}
	rest, err := r.UserClient("auditor").Denials(t.Context(), wire.DenialListRequest{Limit: 2, Cursor: page.Cursor})
	if err != nil || len(rest.Items) != 1 || rest.Cursor != "" || rest.Items[0].Code != wire.UnknownEffect {
		t.Fatalf("%v %+v", err, rest)
	}
	for _, who := range []string{"operator", "auditor"} {
		if n := drainDenials(t, r.UserClient(who), "denials-main-"+who); n != 3 {
			t.Errorf("%s reads %d denials", who, n)
		}
	}
	other, err := client.Dial(r.Node.Ready().NATSURL, seed, "other", "auditor")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if page, err := other.Denials(t.Context(), wire.DenialListRequest{}); err != nil || len(page.Items) > 0 {
		t.Errorf("another tenant reads %v %+v", err, page)
	}
	if n := drainDenials(t, other, "denials-other-auditor"); n != 0 {
		t.Errorf("another tenant reads %d denials", n)
	}
}

// drainDenials reads all pending messages from a consumer of the denial stream, and returns how
// many it read.
func drainDenials(t testing.TB, c *client.Client, consumer string) (n int) {
	t.Helper()
	js, err := jetstream.New(c.Conn())
	if err != nil {
		t.Fatal(err)
	}
	from, err := js.Consumer(t.Context(), wire.DenialStream, consumer)
	if err != nil {
		t.Fatal(err)
	}
	pending := int(from.CachedInfo().NumPending)
	if pending == 0 {
		return 0
	}
	batch, err := from.Fetch(pending, jetstream.FetchMaxWait(testnode.WaitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	for m := range batch.Messages() {
		n++
		if err := m.Ack(); err != nil {
			t.Error(err)
		}
	}
	if batch.Error() != nil {
		t.Error(batch.Error())
	}
	return n
}
