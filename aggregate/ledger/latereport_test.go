package ledger

import (
	"context"
	"crypto/rand"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// After a stall, the sweep marks a send unknown just before its dispatcher reports the timeout.
func TestLateReportStartsTheSettlingWindow(t *testing.T) {
	const window = 5 * time.Second
	for name, c := range map[string]struct {
		cleanup    *events.Cleanup
		isReported bool
		delay      time.Duration
		want       wire.State
	}{
		"no report":               {delay: time.Hour, want: wire.StateUnknown},
		"inside the window":       {isReported: true, delay: window - time.Second, want: wire.StateUnknown},
		"after the window":        {isReported: true, delay: window + time.Second, want: wire.StateSettled},
		"work that is still open": {cleanup: &events.Cleanup{}, isReported: true, delay: time.Hour, want: wire.StateUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account": "a", "amount": 1}`, "run", "1")).EffectID
			w.Do(w.Claim(id))
			w.Tick(time.Minute)
			w.Do(aggregate.Sweep{Limit: 1})
			log := eventlog.NewMemory(rehearsal.LedgerID, rehearsal.Start.Time())
			for _, e := range w.Entries {
				if err := log.Append(t.Context(), e); err != nil {
					t.Fatal(err)
				}
			}
			var elapsed atomic.Int64
			elapsed.Store(int64(time.Minute))
			l := New(Config{Writer: w.Life, Entropy: rand.Reader, Read: func() Reading {
				return Reading{Wall: w.At.Add(time.Duration(elapsed.Load())), Mono: time.Duration(elapsed.Load())}
			}}, log, w.State)
			ctx, stop := context.WithCancel(t.Context())
			stopped := make(chan error)
			go func() { stopped <- l.Run(ctx) }()
			defer func() { stop(); <-stopped }()
			do := func(command aggregate.Command) Outcome {
				o, err := l.Do(ctx, events.SystemActor, command)
				if err != nil || o.Refusal != nil {
					t.Fatalf("%T: error %v, refusal %v; want neither", command, err, o.Refusal)
				}
				return o
			}
			if c.isReported {
				report := w.Report(id, events.OutcomeUnknown, nil)
				report.Result.Evidence.Cleanup = c.cleanup
				do(report)
			}
			if got, want := l.LateReportTime(id) != 0, c.isReported && c.cleanup == nil; got != want {
				t.Errorf("the ledger remembers a late report: %v, want %v", got, want)
			}
			elapsed.Add(int64(c.delay))
			end := w.End(id, events.OutcomeUnknown, true)
			end.AttemptID = do(w.Start(rehearsal.Operator, id, events.MethodQuery)).AttemptID
			if got := do(end).State.Effect(id).State; got != c.want {
				t.Errorf(`after "not found", the effect is %s, want %s`, got, c.want)
			}
		})
	}
}
