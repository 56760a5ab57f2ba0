package attention

import (
	"context"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events/wire"
)

type fakeQueue []intake.Undecided

func (q fakeQueue) Oldest(context.Context) ([]intake.Undecided, error) { return q[:1], nil }

func (q fakeQueue) QueueOf(context.Context, aggregate.Caller) ([]intake.Undecided, error) {
	return q, nil
}

func TestQueuedRequestNeedsAttentionOnlyIfItIsStuck(t *testing.T) {
	w, watch := rehearsal.New(), &QueueWatch{}
	var q fakeQueue
	for seq := range uint64(10) {
		q = append(q, intake.Undecided{Caller: rehearsal.Producer, Seq: seq + 1, QueuedAt: w.At, Operation: "charge", TaskID: "t"})
	}
	q[9].Operation = "wire"
	check := func(when string, after time.Duration, want int) []Stuck {
		t.Helper()
		w.Tick(after)
		got, err := watch.Stuck(t.Context(), q, w.State, w.At)
		if err != nil || len(got) != want {
			t.Fatalf("%s: stuck = %v, %v, want %d", when, got, err, want)
		}
		return got
	}
	for range 8 {
		q = q[1:]
		check("moving", WatchInterval, 0)
	}
	check("standing", time.Minute, 2)
	paused := wire.PauseScope{Operation: "charge"}
	w.Do(aggregate.Pause{Caller: rehearsal.Operator, Scope: paused, Reason: "review"})
	b := &builder{Sources: Sources{Stuck: check("behind a pause", time.Minute, 1), Now: w.At}, state: w.State}
	if item := b.queuedItems()[0]; item.Operation != "wire" || item.Remedy != "effectd resume --operation charge" {
		t.Errorf("item = %+v, want wire behind the pause of charge", item)
	}
	q[0].ExpiresAt = w.At.Add(10 * time.Minute)
	check("paused", time.Minute, 1)
	check("paused and about to expire", 8*time.Minute, 2)
	w.Do(aggregate.Resume{Caller: rehearsal.Operator, Scope: paused})
	check("just resumed", time.Second, 0)
}

func TestWhichDenialsNeedAttention(t *testing.T) {
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, "run", "sent")).EffectID
	for name, c := range map[string]struct {
		denial wire.Denial
		want   bool
	}{
		"invalid":          {wire.Denial{Code: wire.InputSchemaViolation, CausalID: "new"}, true},
		"by the policy":    {wire.Denial{Code: wire.PolicyDenied, CausalID: "new"}, false},
		"unmet condition":  {wire.Denial{Code: wire.ConditionUnmet, CausalID: "new"}, true},
		"obsolete notice":  {wire.Denial{Code: wire.ConditionUnmet, CausalID: "new", Obsolete: true}, false},
		"in a closed task": {wire.Denial{Code: wire.TaskClosed, CausalID: "new"}, true},
		"forbidden change": {wire.Denial{Code: wire.PolicyDenied, CausalID: "sent", Replaces: id}, true},
		"has its effect":   {wire.Denial{Code: wire.InputSchemaViolation, CausalID: "sent"}, false},
		"a correction":     {wire.Denial{Code: wire.InputSchemaViolation, CausalID: "sent", Replaces: id}, true},
		"another payload":  {wire.Denial{Code: wire.BindingMismatch, CausalID: "sent", LatestAttempt: id}, true},
		"stale redelivery": {wire.Denial{Code: wire.BindingMismatch, CausalID: "sent", LatestAttempt: id, Superseded: true}, false},
	} {
		d := c.denial
		d.Tenant, d.Principal, d.RunID, d.Time = "main", rehearsal.Producer.Principal, "run", w.At
		if got := isOpen(w.State, &d, scope{"main", "charge"}); got != c.want {
			t.Errorf("%s: open = %v, want %v", name, got, c.want)
		}
	}
}
