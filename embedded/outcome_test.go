package embedded_test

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
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// reconcile makes one attempt to reconcile the effect by querying the service.
func (r *fixture) reconcile(id events.EffectID) wire.Effect {
	r.Helper()
	e, err := r.userClient("operator").Reconcile(r.Context(), wire.ReconcileRequest{EffectID: id})
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// A lost response leaves the effect unknown, even after a restart. The effect is never sent again,
// and only evidence can settle it.
func TestLostResponseLeavesEffectUnknown(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s)
	e := r.submit("r", "c")
	wantUnknown(t, e, events.ReasonResponseLost)
	r.checkBudget(5, 0, 5)
	r.restart()
	r.submit("r", "c")
	if again := r.getEffect(e.EffectID); again.UpdatedAt != e.UpdatedAt {
		t.Fatalf("a restart changed it: %s", formatEffect(again))
	}
	wantUnknown(t, r.getEffect(e.EffectID), events.ReasonResponseLost)
	s.checkSends(t, 1)
	settled := r.reconcile(e.EffectID)
	wantSettled(t, settled, events.OutcomeSucceeded)
	if len(settled.Attempts) != 1 || settled.Attempts[0].Result != events.AttemptConclusive || settled.Reason != events.ReasonReconciled {
		t.Fatalf("effect = %s, want it reconciled by one conclusive attempt", formatEffect(settled))
	}
	r.checkBudget(0, 5, 0)
	s.checkSends(t, 1)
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
		"after the window": {"  not_found_is_conclusive: true\n", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t)
			s.setHandler(func(w http.ResponseWriter, r *http.Request) {
				s.mu.Lock()
				delete(s.requests, r.Header.Get("Idempotency-Key"))
				s.mu.Unlock()
				dropConnection(w, r)
			})
			r := startFixture(t, s, "reconcile:\n", "reconcile:\n"+c.declared)
			e := r.submit("r", "c")
			wantUnknown(t, e, events.ReasonResponseLost)
			after := r.reconcile(e.EffectID)
			if c.conclusive {
				wantSettled(t, after, events.OutcomeNoEffect)
				r.checkBudget(0, 0, 0)
				return
			}
			wantUnknown(t, after, events.ReasonResponseLost)
			if len(after.Attempts) != 1 || after.Attempts[0].Result != events.AttemptInconclusive {
				t.Fatal(formatEffect(after))
			}
			r.checkBudget(5, 0, 5)
		})
	}
}

// An eventually consistent service may report "not found" for an effect that did happen, so the
// effect must stay unknown no matter how many such responses arrive (specification section 9).
func TestInconclusiveNotFoundNeverSettles(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s)
	e := r.submit("r", "c")
	s.hideCharges()
	for range 5 {
		wantUnknown(t, r.reconcile(e.EffectID), events.ReasonResponseLost)
	}
	r.checkBudget(5, 0, 5)
	s.mu.Lock()
	s.query = nil
	s.mu.Unlock()
	wantSettled(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	s.checkSends(t, 1)
}

// A conclusive "not found" response proves no_effect only after the settling window has passed.
func TestNotFoundSettlesAfterWindow(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		delete(s.requests, r.Header.Get("Idempotency-Key"))
		s.mu.Unlock()
		dropConnection(w, r)
	})
	r := newFixture(t, s, "reconcile:\n", conclusiveNotFoundEdit+"  settling_window: 1h\n")
	skip := embedded.UseSkippingClock(&r.opts)
	r.start()
	r.openTask("shop", 1000)
	e := r.submit("r", "c")
	skip(50 * time.Minute)
	wantUnknown(t, r.reconcile(e.EffectID), events.ReasonResponseLost)
	skip(10*time.Minute + time.Second)
	wantSettled(t, r.reconcile(e.EffectID), events.OutcomeNoEffect)
	r.checkBudget(0, 0, 0)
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
			dropConnection(w, r)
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
			s := newService(t)
			r := newFixture(t, s)
			var isSilent atomic.Bool
			s.setHandler(func(w http.ResponseWriter, r *http.Request) {
				if c.answer(w, r); c.reason == events.ReasonTimeout {
					isSilent.Store(true)
					<-r.Context().Done()
				}
			})
			if c.reason == events.ReasonTimeout {
				r.opts.Adapters = map[string]dispatcher.Adapter{"http": expiringAdapter{dispatcher.NewHTTP(time.Now), t, isSilent.Load}}
			}
			r.start()
			r.openTask("shop", 1000)
			e := r.submit("r", "c")
			if e.State != wire.StateUnknown || c.reason != "" && e.Unknown.Reason != c.reason {
				t.Fatalf("want unknown(%s): %s", c.reason, formatEffect(e))
			}
			r.checkBudget(5, 0, 5)
			s.checkSends(t, 1)
			wantSettled(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
			s.checkSends(t, 1)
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
			s := newService(t)
			s.setHandler(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(201)
				_, _ = io.WriteString(w, c.body)
			})
			r := startFixture(t, s)
			e := r.submit("r", "c")
			wantSettled(t, e, events.OutcomeSucceeded)
			if e.Cost["usd_cents"] != c.spent || e.CostInvalid != c.invalid || e.Overrun["usd_cents"] != c.overrun {
				t.Fatal(formatEffect(e))
			}
			r.checkBudget(0, c.spent, 0)
			foldAndCheck(t, readAll(t, r.attachLog()))
		})
	}
}

// An effect that was provably never sent releases its whole reservation.
func TestUnsentEffectReleasesReservation(t *testing.T) {
	t.Parallel()
	t.Run("connection refused", func(t *testing.T) {
		s := newService(t)
		unusedEndpoint := fmt.Sprintf("http://127.0.0.1:%d/charges", porttest.Free(t))
		r := startFixture(t, s, "method: POST, url: URL/charges", "method: POST, url: "+unusedEndpoint)
		e := r.submit("r", "c")
		wantSettled(t, e, events.OutcomeNoEffect)
		if e.Reason != events.ReasonNotSent {
			t.Fatal(formatEffect(e))
		}
		r.checkBudget(0, 0, 0)
		if b := r.getTask("shop").Budgets["effects"]; b.Reserved != 0 || b.Spent != 0 {
			t.Fatalf("%+v", b)
		}
		s.checkSends(t, 0)
	})
	t.Run("secret missing", func(t *testing.T) {
		s := newService(t)
		s.setHandler(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(201)
			fmt.Fprintf(w, `{"id":"echo %s","amount":5}`, r.Header.Get("Authorization"))
		})
		r := startFixture(t, s, "adapter: {", `secrets: [TEST_CHARGE_TOKEN]
adapter: {headers: {Authorization: "Bearer ${secret.TEST_CHARGE_TOKEN}"}, `)
		e := r.submit("r", "c")
		wantSettled(t, e, events.OutcomeNoEffect)
		if e.Reason != events.ReasonUnsendable || !strings.Contains(e.Evidence.Detail, "TEST_CHARGE_TOKEN") {
			t.Fatal(formatEffect(e))
		}
		r.checkBudget(0, 0, 0)
		s.checkSends(t, 0)

		// The secret is read at send time, and never stored.
		r.writeFile("secrets/TEST_CHARGE_TOKEN", "very-secret-value\n")
		e = r.submit("r", "with")
		wantSettled(t, e, events.OutcomeSucceeded)
		if got := s.headers[0].Get("Authorization"); got != "Bearer very-secret-value" {
			t.Fatalf("sent %q", got)
		}
		r.checkBudget(0, 5, 0)
		for _, entry := range readAll(t, r.attachLog()) {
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
	result := l.Shot.Fire(ctx, deadline.Add(waitTimeout))
	<-l.release
	return result
}

// A result that arrives after the effect has become unknown still settles the effect if it carries
// the claim's nonce. The result is marked as late (specification section 8).
func TestLateResultSettlesUnknownEffect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s, "timeout: 60s", "timeout: 100ms")
	late := lateAdapter{dispatcher.HTTP{Now: time.Now}, make(chan struct{})}
	r.opts.Adapters = map[string]dispatcher.Adapter{"http": late}
	r.start()
	r.openTask("shop", 100)
	e := r.submit("r", "c")
	wantUnknown(t, e, events.ReasonDispatcherLost)
	r.checkBudget(5, 0, 5)
	close(late.release)
	eventually(t, "the late result settles", func() bool { return r.getEffect(e.EffectID).State == wire.StateSettled })
	e = r.getEffect(e.EffectID)
	wantSettled(t, e, events.OutcomeSucceeded)
	if !e.Late || e.AuditIncomplete {
		t.Fatal(formatEffect(e))
	}
	r.checkBudget(0, 5, 0)
	s.checkSends(t, 1)
}

// A node does not claim new effects during a graceful shutdown. If a send is still in flight when
// the shutdown timeout expires, its effect becomes unknown (specification section 8).
func TestShutdownTimeoutLeavesInFlightEffectUnknown(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := newFixture(t, s, "concurrency: 32", "concurrency: 1")
	r.opts.ShutdownBudget = 50 * time.Millisecond
	r.start()
	r.openTask("shop", 100)
	arrived, _ := s.holdResponses()
	e := r.submitNoWait("r", "c")
	receive(t, "the send arrives", arrived)
	waiting := r.submitNoWait("r", "waiting")
	r.stop()
	s.setHandler(nil)
	r.start()
	wantUnknown(t, r.getEffect(e.EffectID), events.ReasonShutdown)
	wantSettled(t, r.awaitOutcome(waiting.EffectID), events.OutcomeSucceeded)
	s.checkSends(t, 2)
	wantSettled(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	s.checkSends(t, 2)
}

// If a send finishes before the shutdown timeout expires, its effect is settled before the node
// stops.
func TestStopWaitsForSend(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s)
	arrived, unblock := s.holdResponses()
	e := r.submitNoWait("r", "c")
	receive(t, "the send arrives", arrived)
	stopped := make(chan error, 1)
	go func(n *embedded.Node) { stopped <- n.Stop(context.Background()) }(r.node)
	r.node = nil
	close(unblock)
	if err := receive(t, "the node stops", stopped); err != nil {
		t.Fatal(err)
	}
	if s := foldAndCheck(t, r.readStoredLog()); s.Effect(e.EffectID).State != wire.StateSettled {
		t.Fatal(s.Effect(e.EffectID).State)
	}
}
