package ledger

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

func newPayloadStore(t *testing.T) *sealed.Store {
	t.Helper()
	js := testkit.StartNATS(t, &server.Options{JetStream: true, StoreDir: t.TempDir()}).ConnectJetStream()
	pair, err := nkeys.CreateCurveKeys()
	if err != nil {
		t.Fatal(err)
	}
	seed, _ := pair.Seed()
	key, err := sealed.ParseKey(seed)
	if err != nil {
		t.Fatal(err)
	}
	if err := sealed.Create(t.Context(), js, sealed.Config{}, key); err != nil {
		t.Fatal(err)
	}
	return sealed.New(js, sealed.Config{}, func() (*sealed.Key, error) { return key, nil }, slog.New(slog.DiscardHandler))
}

// tidyingLedger scans for expired payloads before each command.
type tidyingLedger struct {
	*Ledger
	t        *testing.T
	payloads *sealed.Store
}

func (l tidyingLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (Outcome, error) {
	l.tidy()
	return l.Ledger.Do(ctx, who, c)
}

// tidy makes several scans at a time when only the payloads of open effects are needed.
func (l tidyingLedger) tidy() {
	later := events.InstantOf(time.Now().AddDate(100, 0, 0))
	for range 3 {
		later = later.Add(time.Minute)
		now := func(context.Context) (*aggregate.State, events.Instant, error) { return l.State(), later, nil }
		if _, err := l.payloads.Tidy(l.t.Context(), time.Second, now); err != nil {
			l.t.Error(err)
		}
	}
}

// Until a request is logged, the state shows only the step's expired attempt, or none.
func TestScanKeepsPayloadOfRequestThatIsNotLoggedYet(t *testing.T) {
	t.Parallel()
	letter := func(step string) QueuedRequest { return queuedRequest("letter", step, `{"to":"anna","text":"hush"}`) }
	resubmit := func(ctx context.Context, e *Endpoints, _ events.EffectID) *wire.Error {
		r := letter("a").Request
		r.Retry = true
		cmd, refusal := e.buildPrepareCommand(ctx, rehearsal.Producer, r, true)
		if refusal == nil {
			_, refusal = e.submitPrepare(ctx, &cmd)
		}
		return refusal
	}
	for name, c := range map[string]struct {
		send func(ctx context.Context, e *Endpoints, first events.EffectID) *wire.Error
		open []events.CausalID
	}{
		"a producer's retry": {resubmit, []events.CausalID{aggregate.AttemptName("a", 2)}},
		"an operator's retry": {func(ctx context.Context, e *Endpoints, first events.EffectID) *wire.Error {
			_, refusal := e.retry(ctx, rehearsal.Operator, wire.RetryRequest{EffectID: first})
			return refusal
		}, []events.CausalID{aggregate.AttemptName("a", 2)}},
		"queued requests": {func(ctx context.Context, e *Endpoints, _ events.EffectID) *wire.Error {
			_, refusal := e.AcceptInOrder(ctx, rehearsal.Producer, []QueuedRequest{letter("b"), letter("c")})
			return refusal
		}, []events.CausalID{"b", "c"}},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, w, payloads := t.Context(), rehearsal.LetterWorld(), newPayloadStore(t)
			cmd := rehearsal.Submit(rehearsal.Producer, "letter", string(letter("a").Request.Payload), "run", "a")
			for range 2 {
				cmd.Sealing, _ = payloads.Seal(ctx, cmd)
			}
			first := w.Do(cmd).EffectID
			for _, end := range []aggregate.Command{w.Abandon(first), aggregate.Dismiss{Caller: rehearsal.Operator, EffectID: first, Reason: "too late"}} {
				if d := w.Do(end); d.Refusal != nil {
					t.Fatal(d.Refusal)
				}
			}
			l := tidyingLedger{runWriter(t, newWriterWithFrozenClock(rehearsal.Start.Add(time.Minute), newMemoryLog(t, w), w.State)), t, payloads}
			if refusal := c.send(ctx, NewEndpoints(l, nil, nil, payloads, events.Dispatcher{}), first); refusal != nil {
				t.Fatal(refusal)
			}
			for _, step := range c.open {
				e := l.State().Effect(l.State().Causal(rehearsal.Producer.Tenant, "run", step).EffectID)
				if _, err := payloads.Open(ctx, e); err != nil {
					t.Errorf("payload of %s: %v, want it kept", step, err)
				}
				if o, err := l.Do(ctx, rehearsal.Operator.Actor(), aggregate.Revoke{Caller: rehearsal.Operator, EffectID: e.ID}); err != nil || o.Refusal != nil {
					t.Fatal(err, o.Refusal)
				}
			}
			l.tidy()
			if left := payloads.Usage(ctx).Count; left != 0 {
				t.Errorf("%d payloads remain after their effects have ended, want none", left)
			}
		})
	}
}
