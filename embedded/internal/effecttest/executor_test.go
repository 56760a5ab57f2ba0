package effecttest

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const shipContract = `
name: ship
version: 1
input: {type: object, required: [order], additionalProperties: false, properties: {order: {type: string}}}
resource: order/${payload.order}
exposes: [order]
cost: {parcels: "1"}
timeout: 60s
adapter: {kind: nats}
outcomes:
  - {when: response.status == 0 && has(response.json.result.parcel), outcome: succeeded, means: accepted, provider_ref: response.json.result.parcel}
  - {when: response.status == 2, outcome: no_effect}
`

// newExecutorFixture returns a running node with an operation that is performed by executors. The
// edits are old/new pairs of strings to replace in the contract.
func newExecutorFixture(t *testing.T, edits ...string) *testnode.Fixture {
	t.Helper()
	r := testnode.New(t, testnode.NewService(t))
	r.WriteFile("operations/ship.yaml", strings.NewReplacer(edits...).Replace(shipContract))
	r.Start()
	task := testnode.NewTaskOpenRequest("shop", 1)
	task.Budgets["parcels"] = 100
	if _, err := r.UserClient("operator").TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
	return r
}

func submitShipment(r *testnode.Fixture, causal string) wire.Effect {
	r.Helper()
	e, err := r.TrySubmit(wire.PrepareRequest{TaskID: "shop", Operation: "ship", Payload: events.Raw(`{"order":"o-1"}`), SealedContext: testnode.NewSealedContext("r", causal)}, wire.WaitTerminal)
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// startExecutor starts an executor that handles requests for the "ship" operation by calling `do`.
// The executor runs until the test ends or `stop` is called.
func startExecutor(r *testnode.Fixture, c *client.Client, do func(context.Context, wire.ExecRequest) wire.ExecReply) (stop func()) {
	ctx, cancel := context.WithCancel(r.Context())
	ended := make(chan error, 1)
	go func() { ended <- c.Execute(ctx, "ship", do) }()
	testnode.Eventually(r, "it has subscribed", func() bool { return c.Conn().NumSubscriptions() > 0 })
	if err := c.Conn().FlushTimeout(testnode.WaitTimeout); err != nil {
		r.Fatal(err)
	}
	return func() {
		cancel()
		if err := testnode.Receive(r, "the executor ends", ended); err != nil {
			r.Error(err)
		}
	}
}

// An executor receives the expected request, and each kind of reply leads to the right outcome.
func TestExecutorReplyDeterminesOutcome(t *testing.T) {
	t.Parallel()
	r := newExecutorFixture(t)
	none := submitShipment(r, "nobody")
	testnode.WantSettled(t, none, events.OutcomeNoEffect)
	if none.Reason != events.ReasonNotSent || !strings.Contains(none.Evidence.Detail, "no executor") {
		t.Fatal(testnode.FormatEffect(none))
	}
	asked := make(chan wire.ExecRequest, 4)
	stop := startExecutor(r, r.UserClient("executor"), func(_ context.Context, q wire.ExecRequest) wire.ExecReply {
		asked <- q
		switch q.Context.CausalID {
		case "done":
			return wire.ExecReply{Result: events.Raw(`{"parcel":"p-7"}`)}
		case "refused":
			return wire.ExecReply{Status: 2}
		}
		return wire.ExecReply{Status: 3}
	})
	done := submitShipment(r, "done")
	testnode.WantSettled(t, done, events.OutcomeSucceeded)
	q := testnode.Receive(t, "a request", asked)
	if done.ProviderRef != "p-7" || q.EffectID != done.EffectID || q.IdempotencyKey != done.IdempotencyKey || string(q.Payload) != `{"order":"o-1"}` ||
		q.Binding.Resource != "order/o-1" || q.Context.RunID != "r" || q.Deadline.Time().IsZero() {
		t.Fatalf("%s\n%+v", testnode.FormatEffect(done), q)
	}
	testnode.WantSettled(t, submitShipment(r, "refused"), events.OutcomeNoEffect)
	testnode.WantUnknown(t, submitShipment(r, "no rule"), events.ReasonUnclassified)
	stop()
	if n := len(asked); n != 2 {
		t.Fatalf("got %d more requests, want 2", n)
	}
}

// If an executor does not reply by its deadline, the effect is unknown.
func TestExecutorTimeoutIsUnknown(t *testing.T) {
	t.Parallel()
	r := newExecutorFixture(t)
	asked, release := make(chan time.Time, 4), make(chan struct{})
	var node atomic.Pointer[embedded.Node]
	adapter := dispatcher.NATS{Now: time.Now, Connect: func(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
		return embedded.HooksOf(node.Load()).ConnectAsDispatcher(ctx, opts...)
	}}
	r.Opts.Private.Adapters = map[string]dispatcher.Adapter{"nats": expiringAdapter{adapter, t, func() bool { return len(asked) > 0 }}}
	r.Restart()
	node.Store(r.Node)
	stop := startExecutor(r, r.UserClient("executor"), func(ctx context.Context, _ wire.ExecRequest) wire.ExecReply {
		deadline, _ := ctx.Deadline()
		asked <- deadline
		<-release
		return wire.ExecReply{}
	})
	late := submitShipment(r, "late")
	close(release)
	stop()
	testnode.WantUnknown(t, late, events.ReasonTimeout)
	if n := len(asked); n != 1 {
		t.Fatalf("got %d requests, want 1", n)
	}
	if deadline := <-asked; deadline.IsZero() || time.Until(deadline) > time.Minute {
		t.Errorf("the executor's deadline is %s, want one within the contract's timeout of a minute", deadline)
	}
}

// Execute returns an error when its connection is permanently closed.
func TestExecuteFailsWhenConnectionCloses(t *testing.T) {
	t.Parallel()
	r := newExecutorFixture(t)
	c := r.NewClient("executor")
	ended := make(chan error, 1)
	go func() {
		ended <- c.Execute(t.Context(), "ship", func(context.Context, wire.ExecRequest) wire.ExecReply { return wire.ExecReply{} })
	}()
	testnode.Eventually(t, "it has subscribed", func() bool { return c.Conn().NumSubscriptions() > 0 })
	if err := c.Conn().FlushTimeout(testnode.WaitTimeout); err != nil {
		t.Fatal(err)
	}
	c.Close()
	if err := testnode.Receive(t, "Execute returns", ended); !errors.Is(err, client.ErrUnreachable) {
		t.Fatal(err)
	}
	testnode.WantSettled(t, submitShipment(r, "nobody"), events.OutcomeNoEffect)
}

// An executor can check whether it is still authorized to perform an effect by presenting the
// claim's secret. A request that contains only the effect's ID reveals nothing.
func TestExecutorChecksAuthority(t *testing.T) {
	t.Parallel()
	r := newExecutorFixture(t)
	executor, asked, release := r.UserClient("executor"), make(chan wire.ExecRequest, 1), make(chan struct{})
	stop := startExecutor(r, executor, func(_ context.Context, q wire.ExecRequest) wire.ExecReply {
		asked <- q
		<-release
		return wire.ExecReply{Result: events.Raw(`{"parcel":"p-7"}`)}
	})
	if _, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "ship",
		Payload: events.Raw(`{"order":"o-1"}`), SealedContext: testnode.NewSealedContext("r", "c")}}); err != nil {
		t.Fatal(err)
	}
	q := testnode.Receive(t, "a request", asked)
	wantAuthority := func(want events.Reason) wire.Authority {
		t.Helper()
		a, err := executor.Authority(t.Context(), q)
		if err != nil || a.Reason != want || a.Stands != (want == "") || a.EffectID != q.EffectID || a.Deadline != q.Deadline {
			t.Fatalf("%+v, %v, want %q", a, err, want)
		}
		return a
	}
	if a := wantAuthority(""); !a.Claim || !a.Task || !a.Run {
		t.Fatalf("authority = %+v, want a valid claim, task and run", a)
	}
	for name, change := range map[string]func(*wire.ExecRequest){
		"another secret":    func(q *wire.ExecRequest) { q.Claim = strings.Repeat("0", len(q.Claim)) },
		"the log's digest":  func(q *wire.ExecRequest) { q.Claim = string(aggregate.DigestNonce(q.Claim)) },
		"another effect":    func(q *wire.ExecRequest) { q.EffectID = "01K000000000000000000NEVER" },
		"another operation": func(q *wire.ExecRequest) { q.Binding.Operation = "other" },
	} {
		other := q
		change(&other)
		a, err := executor.Authority(t.Context(), other)
		if testnode.WantRefusal(t, err, wire.UnknownEffect); a != (wire.Authority{}) {
			t.Errorf("%s: authority = %+v, want nothing revealed", name, a)
		}
	}
	nothing := q
	nothing.Claim = ""
	_, err := executor.Authority(t.Context(), nothing)
	testnode.WantRefusal(t, err, wire.InvalidRequest)
	if _, err := r.UserClient("producer").Authority(t.Context(), q); !errors.Is(err, client.ErrDenied) {
		t.Errorf("a producer's authority request returned %v", err)
	}
	if _, err := r.UserClient("producer").RunCancel(t.Context(), wire.RunRequest{RunID: "r"}); err != nil {
		t.Fatal(err)
	}
	if a := wantAuthority(events.ReasonRunCancelled); !a.Claim || !a.Task || a.Run {
		t.Fatalf("authority = %+v, want a valid claim and task, and an ended run", a)
	}
	if _, err := r.UserClient("operator").TaskClose(t.Context(), wire.TaskCloseRequest{TaskID: "shop"}); err != nil {
		t.Fatal(err)
	}
	if a := wantAuthority(events.ReasonTaskClosed); !a.Claim || a.Task || a.Run {
		t.Fatalf("authority = %+v, want a valid claim, and an ended task and run", a)
	}
	close(release)
	testnode.WantSettled(t, r.AwaitOutcome(q.EffectID), events.OutcomeSucceeded)
	if a := wantAuthority(events.ReasonExpired); a.Claim {
		t.Fatalf("authority = %+v, want an ended claim", a)
	}
	stop()
	for _, e := range testnode.ReadAll(t, r.AttachLog()) {
		if strings.Contains(string(events.CanonicalOf(e)), q.Claim) {
			t.Error("the log has the secret of the claim")
		}
	}
}

// When there are several nodes, an executor's authority check is answered by the node that granted
// the claim, even if a different node sent the effect.
func TestExecutorChecksAuthorityWithSeveralNodes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newExecutorFixture(t)
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Start()
	t.Cleanup(r.Stop)
	x.Join(r)
	executor := r.UserClient("executor")
	answers := make(chan wire.Authority, 100)
	stop := startExecutor(r, executor, func(ctx context.Context, q wire.ExecRequest) wire.ExecReply {
		for range 20 {
			a, err := executor.Authority(ctx, q)
			if err != nil {
				t.Error(err)
			}
			answers <- a
		}
		return wire.ExecReply{Result: events.Raw(`{"parcel":"p-7"}`)}
	})
	for _, causal := range []string{"a", "b", "c"} {
		testnode.WantSettled(t, submitShipment(r, causal), events.OutcomeSucceeded)
	}
	stop()
	for close(answers); len(answers) > 0; {
		if a := <-answers; !a.Stands {
			t.Fatalf("%+v", a)
		}
	}
}

// If the NATS server's configuration was generated before authority requests were introduced, the
// server denies those requests, but everything else still works.
func TestOldServerConfigDeniesOnlyAuthorityRequests(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := newExecutorFixture(t)
	r.Stop()
	subject := `"effects\.exec\.[a-z*]+\.\*\.authority"`
	listed := regexp.MustCompile(`, ` + subject + `|` + subject + `, `)
	r.SwitchToExternalServer(func(config string) string {
		before := listed.ReplaceAllString(config, "")
		if before == config || strings.Contains(before, "authority") {
			t.Fatalf("the edit did not produce the old configuration:\n%s", before)
		}
		return before
	})
	r.Start()
	executor := r.UserClient("executor")
	asked := make(chan wire.ExecRequest, 1)
	stop := startExecutor(r, executor, func(ctx context.Context, q wire.ExecRequest) wire.ExecReply {
		if _, err := executor.Authority(ctx, q); errors.Is(err, client.ErrDenied) {
			asked <- q
		}
		return wire.ExecReply{Result: events.Raw(`{"parcel":"p-7"}`)}
	})
	testnode.WantSettled(t, submitShipment(r, "c"), events.OutcomeSucceeded)
	testnode.Receive(t, "a denial", asked)
	stop()
}

// A user cannot act as an executor for an operation without permission to execute it.
func TestUnauthorizedExecutorIsDenied(t *testing.T) {
	t.Parallel()
	r := newExecutorFixture(t)
	ctx, cancel := context.WithTimeout(t.Context(), testnode.WaitTimeout)
	defer cancel()
	do := func(context.Context, wire.ExecRequest) wire.ExecReply { return wire.ExecReply{} }
	if err := r.UserClient("producer").Execute(ctx, "ship", do); !errors.Is(err, client.ErrDenied) {
		t.Fatalf("Execute as a producer returned %v", err)
	}
	testnode.WantSettled(t, submitShipment(r, "nobody"), events.OutcomeNoEffect)
}

// An external server delivers JetStream's reply to an executor if a user names its subject, and with the
// configuration of 0.10.0 also the API's, which this test relays. The executor does not take either for
// a request.
func TestExecutorIgnoresDivertedReplies(t *testing.T) {
	t.Parallel()
	r := newExecutorFixture(t)
	r.Stop()
	x := r.SwitchToExternalServer()
	r.Start()
	var performed atomic.Int64
	executor := r.UserClient("executor")
	stop := startExecutor(r, executor, func(context.Context, wire.ExecRequest) wire.ExecReply {
		performed.Add(1)
		return wire.ExecReply{Result: events.Raw(`{"parcel":"p-7"}`)}
	})
	done := submitShipment(r, "done")
	testnode.WantSettled(t, done, events.OutcomeSucceeded)
	ship := wire.ExecSubject("main", "ship")
	divert := func(publish func() error) {
		received := executor.Conn().Stats().InMsgs
		testnode.Must(t, publish())
		testnode.Eventually(t, "the executor receives the reply", func() bool { return executor.Conn().Stats().InMsgs > received })
	}
	divert(func() error {
		return r.UserClient("auditor").Conn().PublishRequest("$JS.API.DIRECT.GET."+wire.LogStream, ship, []byte(`{"last_by_subj":"`+wire.LogSubject+`"}`))
	})
	keys, err := home.LoadServiceKeys(x.KeyFile)
	testnode.Must(t, err)
	relay, err := natsserver.Dial(t.Context(), x.Server.ClientURL(), natsserver.Dispatch, keys[natsserver.Dispatch], testnode.NewLogger())
	testnode.Must(t, err)
	defer relay.Close()
	for _, request := range []struct{ user, subject, body string }{
		{"producer", wire.APISubject("main", "producer", wire.EffectGet), `{"effect_id":"` + string(done.EffectID) + `"}`},
		{"executor", wire.AuthoritySubject("main", "other"), `{}`},
	} {
		reply, err := r.UserClient(request.user).Conn().Request(request.subject, []byte(request.body), testnode.WaitTimeout)
		testnode.Must(t, err)
		divert(func() error {
			return relay.PublishMsg(&nats.Msg{Subject: ship, Header: reply.Header, Data: reply.Data})
		})
	}
	stop()
	if n := performed.Load(); n != 1 {
		t.Errorf("performed %d times, want 1", n)
	}
}
