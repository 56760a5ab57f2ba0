package effecttest

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// reconcile makes one attempt to reconcile the effect by querying the service.
func reconcile(r *testnode.Fixture, id events.EffectID) wire.Effect {
	r.Helper()
	e, err := r.UserClient("operator").Reconcile(r.Context(), wire.ReconcileRequest{EffectID: id})
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// A lost response leaves the effect unknown, even after a restart. The effect is never sent again,
// and only evidence can settle it.
func TestLostResponseLeavesEffectUnknown(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	r.CheckBudget(5, 0, 5)
	r.Restart()
	r.Submit("r", "c")
	if again := r.GetEffect(e.EffectID); again.UpdatedAt != e.UpdatedAt {
		t.Fatalf("a restart changed it: %s", testnode.FormatEffect(again))
	}
	testnode.WantUnknown(t, r.GetEffect(e.EffectID), events.ReasonResponseLost)
	s.CheckSends(t, 1)
	settled := reconcile(r, e.EffectID)
	testnode.WantSettled(t, settled, events.OutcomeSucceeded)
	if len(settled.Attempts) != 1 || settled.Attempts[0].Result != events.AttemptConclusive || settled.Reason != events.ReasonReconciled {
		t.Fatalf("effect = %s, want it reconciled by one conclusive attempt", testnode.FormatEffect(settled))
	}
	r.CheckBudget(0, 5, 0)
	s.CheckSends(t, 1)
}

// A "not found" response proves that an effect did not happen only if the contract declares such
// responses conclusive and the settling window has passed (specification section 9).
func TestNotFoundIsConclusiveOnlyIfDeclared(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		declared   string
		conclusive bool
	}{
		"not declared":     {"", false},
		"too early":        {"  not_found_is_conclusive: true\n  settling_window: 1h\n", false},
		"no window":        {"  not_found_is_conclusive: true\n", false},
		"a window of zero": {"  not_found_is_conclusive: true\n  settling_window: 0s\n", false},
		"after the window": {"  not_found_is_conclusive: true\n  settling_window: 1ms\n", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := testnode.NewService(t)
			s.SetHandler(s.DropCharge)
			r := testnode.Start(t, s, "reconcile:\n", "reconcile:\n"+c.declared)
			e := r.Submit("r", "c")
			testnode.WantUnknown(t, e, events.ReasonResponseLost)
			time.Sleep(time.Millisecond) // the shortest of the windows
			after := reconcile(r, e.EffectID)
			if c.conclusive {
				testnode.WantSettled(t, after, events.OutcomeNoEffect)
				r.CheckBudget(0, 0, 0)
				return
			}
			testnode.WantUnknown(t, after, events.ReasonResponseLost)
			if len(after.Attempts) != 1 || after.Attempts[0].Result != events.AttemptInconclusive {
				t.Fatal(testnode.FormatEffect(after))
			}
			r.CheckBudget(5, 0, 5)
		})
	}
}

// An eventually consistent service may report "not found" for an effect that did happen, so the
// effect must stay unknown no matter how many such responses arrive (specification section 9).
func TestInconclusiveNotFoundNeverSettles(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	s.HideCharges()
	for range 5 {
		testnode.WantUnknown(t, reconcile(r, e.EffectID), events.ReasonResponseLost)
	}
	r.CheckBudget(5, 0, 5)
	s.SetQueryHandler(nil)
	testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 1)
}

// A conclusive "not found" response proves no_effect only after the settling window has passed.
func TestNotFoundSettlesAfterWindow(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	s.SetHandler(s.DropCharge)
	r := testnode.New(t, s, "reconcile:\n", "reconcile:\n  not_found_is_conclusive: true\n  settling_window: 1h\n")
	skip := testnode.UseSkippingClock(&r.Opts)
	r.Start()
	r.OpenTask("shop", 1000)
	e := r.Submit("r", "c")
	skip(50 * time.Minute)
	testnode.WantUnknown(t, reconcile(r, e.EffectID), events.ReasonResponseLost)
	skip(10*time.Minute + time.Second)
	testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeNoEffect)
	r.CheckBudget(0, 0, 0)
}

// The effect becomes unknown if the service does not respond, or if its response does not match any
// of the contract's outcome rules.
func TestInconclusiveResponseLeavesEffectUnknown(t *testing.T) {
	t.Parallel()
	say := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}
	}
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		reason events.Reason // with a timeout, the response stalls after `answer` returns
	}{
		"server error":      {say(500, "sorry"), events.ReasonUnclassified},
		"gateway timeout":   {say(504, "upstream timed out"), events.ReasonUnclassified},
		"an error with 200": {say(200, `{"error":"try again later"}`), events.ReasonUnclassified},
		"a redirect":        {func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/elsewhere", http.StatusFound) }, events.ReasonUnclassified},
		"a conflict":        {say(409, `{"id":"x","amount":5}`), events.ReasonUnclassified},
		"no JSON":           {say(201, "<html>done</html>"), events.ReasonUnclassified},
		"unexpected JSON":   {say(201, `{"id":{"deep":1}}`), events.ReasonUnclassified},
		"duplicate names":   {say(201, `{"id":"a","id":"b","amount":5}`), events.ReasonUnclassified},
		"silence":           {func(http.ResponseWriter, *http.Request) {}, events.ReasonTimeout},
		"half a body": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "1000")
			w.WriteHeader(201)
			_, _ = io.WriteString(w, `{"id":`)
			w.(http.Flusher).Flush()
		}, events.ReasonTimeout},
		"a body that ends early": {func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "1000")
			w.WriteHeader(201)
			_, _ = io.WriteString(w, `{"id":`)
			w.(http.Flusher).Flush()
			testnode.DropConnection(w, r)
		}, events.ReasonResponseLost},
		"two responses": {newRawResponseHandler(func(w *bufio.Writer) error {
			_, err := w.WriteString(rawCreatedResponse + "HTTP/1.1 402 Payment Required\r\nContent-Length: 0\r\n\r\n")
			return err
		}), events.ReasonAdapterError},
		"no HTTP": {func(w http.ResponseWriter, _ *http.Request) {
			conn, _, _ := w.(http.Hijacker).Hijack()
			_, _ = io.WriteString(conn, "220 mail.example ESMTP\r\n")
			_ = conn.Close()
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := testnode.NewService(t)
			r := testnode.New(t, s)
			var isSilent atomic.Bool
			s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
				if c.answer(w, r); c.reason == events.ReasonTimeout {
					isSilent.Store(true)
					<-r.Context().Done()
				}
			})
			if c.reason == events.ReasonTimeout {
				r.Opts.Private.Adapters = map[string]dispatcher.Adapter{"http": expiringAdapter{dispatcher.NewHTTP(time.Now), t, isSilent.Load}}
			}
			r.Start()
			r.OpenTask("shop", 1000)
			e := r.Submit("r", "c")
			if e.State != wire.StateUnknown || c.reason != "" && e.Unknown.Reason != c.reason {
				t.Fatalf("want unknown(%s): %s", c.reason, testnode.FormatEffect(e))
			}
			r.CheckBudget(5, 0, 5)
			s.CheckSends(t, 1)
			testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeSucceeded)
			s.CheckSends(t, 1)
		})
	}
}

// If the service reports an invalid cost, the effect is charged its maximum cost. If the service
// reports a cost that exceeds the reservation, that cost is charged in full (specification section
// 10).
func TestReportedCostDeterminesAmountCharged(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		body    string
		spent   int64
		invalid bool
		overrun int64
	}{
		"less":      {`{"id":"a","amount":3}`, 3, false, 0},
		"negative":  {`{"id":"a","amount":-3}`, 5, true, 0},
		"no number": {`{"id":"a","amount":"many"}`, 5, true, 0},
		"fraction":  {`{"id":"a","amount":1.5}`, 5, true, 0},
		"more":      {`{"id":"a","amount":9}`, 9, false, 4},
	} {
		t.Run(name, func(t *testing.T) {
			s := testnode.NewService(t)
			s.SetHandler(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(201)
				_, _ = io.WriteString(w, c.body)
			})
			r := testnode.Start(t, s)
			e := r.Submit("r", "c")
			testnode.WantSettled(t, e, events.OutcomeSucceeded)
			if e.Cost["usd_cents"] != c.spent || e.CostInvalid != c.invalid || e.Overrun["usd_cents"] != c.overrun {
				t.Fatal(testnode.FormatEffect(e))
			}
			r.CheckBudget(0, c.spent, 0)
			testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
		})
	}
}

// An effect that was provably never sent releases its whole reservation.
func TestUnsentEffectReleasesReservation(t *testing.T) {
	t.Parallel()
	t.Run("connection refused", func(t *testing.T) {
		s := testnode.NewService(t)
		unusedEndpoint := fmt.Sprintf("http://127.0.0.1:%d/charges", porttest.Free(t))
		r := testnode.Start(t, s, "method: POST, url: URL/charges", "method: POST, url: "+unusedEndpoint)
		e := r.Submit("r", "c")
		testnode.WantSettled(t, e, events.OutcomeNoEffect)
		if e.Reason != events.ReasonNotSent {
			t.Fatal(testnode.FormatEffect(e))
		}
		r.CheckBudget(0, 0, 0)
		if b := r.GetTask("shop").Budgets["effects"]; b.Reserved != 0 || b.Spent != 0 {
			t.Fatalf("%+v", b)
		}
		s.CheckSends(t, 0)
	})
	t.Run("secret missing", func(t *testing.T) {
		s := testnode.NewService(t)
		s.SetHandler(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(201)
			fmt.Fprintf(w, `{"id":"echo %s","amount":5}`, r.Header.Get("Authorization"))
		})
		r := testnode.Start(t, s, "adapter: {", `secrets: [TEST_CHARGE_TOKEN]
adapter: {headers: {Authorization: "Bearer ${secret.TEST_CHARGE_TOKEN}"}, `)
		e := r.Submit("r", "c")
		testnode.WantSettled(t, e, events.OutcomeNoEffect)
		if e.Reason != events.ReasonUnsendable || !strings.Contains(e.Evidence.Detail, "TEST_CHARGE_TOKEN") {
			t.Fatal(testnode.FormatEffect(e))
		}
		r.CheckBudget(0, 0, 0)
		s.CheckSends(t, 0)

		// The secret is read at send time, and never stored.
		r.WriteFile("secrets/TEST_CHARGE_TOKEN", "very-secret-value\n")
		e = r.Submit("r", "with")
		testnode.WantSettled(t, e, events.OutcomeSucceeded)
		if got := s.Sends()[0].Header.Get("Authorization"); got != "Bearer very-secret-value" {
			t.Fatalf("sent %q", got)
		}
		r.CheckBudget(0, 5, 0)
		for _, entry := range testnode.ReadAll(t, r.AttachLog()) {
			if strings.Contains(string(entry.Body), "very-secret-value") {
				t.Fatalf("the secret is in entry %d", entry.Seq)
			}
		}
	})
}

// lateAdapter is an HTTP adapter that ignores the deadline and does not return its result until the
// test closes the `release` channel.
type lateAdapter struct {
	dispatcher.HTTP
	release chan struct{}
}

func (a lateAdapter) Render(send dispatcher.Send) (dispatcher.Shot, error) {
	shot, err := a.HTTP.Render(send)
	return lateShot{shot, a.release}, err
}

type lateShot struct {
	dispatcher.Shot
	release chan struct{}
}

func (l lateShot) Fire(ctx context.Context, deadline time.Time) aggregate.Result {
	result := l.Shot.Fire(ctx, deadline.Add(testnode.WaitTimeout))
	<-l.release
	return result
}

// A result that arrives after the effect has become unknown still settles the effect if it carries
// the claim's nonce. The result is marked as late (specification section 8).
func TestLateResultSettlesUnknownEffect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, "timeout: 60s", "timeout: 100ms")
	late := lateAdapter{dispatcher.HTTP{Now: time.Now}, make(chan struct{})}
	r.Opts.Private.Adapters = map[string]dispatcher.Adapter{"http": late}
	r.Start()
	r.OpenTask("shop", 100)
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonDispatcherLost)
	r.CheckBudget(5, 0, 5)
	close(late.release)
	testnode.Eventually(t, "the late result settles", func() bool { return r.GetEffect(e.EffectID).State == wire.StateSettled })
	e = r.GetEffect(e.EffectID)
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	if !e.Late || e.AuditIncomplete {
		t.Fatal(testnode.FormatEffect(e))
	}
	r.CheckBudget(0, 5, 0)
	s.CheckSends(t, 1)
}

// A node does not claim new effects during a graceful shutdown. If a send is still in flight when
// the shutdown timeout expires, its effect becomes unknown (specification section 8).
func TestShutdownTimeoutLeavesInFlightEffectUnknown(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s, "concurrency: 32", "concurrency: 1")
	r.Opts.ShutdownBudget = 50 * time.Millisecond
	r.Start()
	r.OpenTask("shop", 100)
	arrived, _ := s.HoldResponses()
	e := r.SubmitNoWait("r", "c")
	testnode.Receive(t, "the send arrives", arrived)
	waiting := r.SubmitNoWait("r", "waiting")
	r.Stop()
	s.SetHandler(nil)
	r.Start()
	testnode.WantUnknown(t, r.GetEffect(e.EffectID), events.ReasonShutdown)
	testnode.WantSettled(t, r.AwaitOutcome(waiting.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 2)
	testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeSucceeded)
	s.CheckSends(t, 2)
}

// If a send finishes before the shutdown timeout expires, its effect is settled before the node
// stops.
func TestStopWaitsForSend(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	arrived, unblock := s.HoldResponses()
	e := r.SubmitNoWait("r", "c")
	testnode.Receive(t, "the send arrives", arrived)
	stopped := make(chan error, 1)
	go func(n *embedded.Node) { stopped <- n.Stop(context.Background()) }(r.Node)
	r.Node = nil
	close(unblock)
	if err := testnode.Receive(t, "the node stops", stopped); err != nil {
		t.Fatal(err)
	}
	if s := testnode.FoldAndCheck(t, r.ReadStoredLog()); s.Effect(e.EffectID).State != wire.StateSettled {
		t.Fatal(s.Effect(e.EffectID).State)
	}
}
