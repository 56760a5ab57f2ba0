package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// A duration in a request is measured from the timestamp of the entry that records the decision.
// Any other reading of the clock could be later, and the audit would then reject the entry.
func TestDurationsStartAtTheEntryTime(t *testing.T) {
	w := rehearsal.New()
	open := w.OpenTask(rehearsal.Operator, "hour", "", events.Amounts{"usd_cents": 1}, rehearsal.Producer)
	open.Request.ExpiresAt, open.Request.ExpiresInMS, open.ExpiresAt = "", time.Hour.Milliseconds(), 0
	mustSucceed(t, w.Do(open))
	if got, want := w.State.Task(open.Tenant, "hour").ExpiresAt, w.At.Add(time.Hour); got != want {
		t.Errorf("task expiry = %s, want %s", got, want)
	}
	w.Tick(time.Minute)
	if d := mustSucceed(t, w.Do(open)); !d.Repeat {
		t.Error("the same request a minute later opened a task, want a repeat")
	}

	direct, queued := submitCharge("direct"), submitCharge("queued")
	direct.Request.ExpiresInMS, queued.Request.ExpiresInMS, queued.Queued = 20_000, 20_000, w.At.Add(-5*time.Second)
	decided := w.Batch(direct, queued)
	for i, want := range []events.Instant{w.At.Add(20 * time.Second), queued.Queued.Add(20 * time.Second)} {
		e := w.State.Effect(mustSucceed(t, decided[i]).EffectID)
		if got := e.Prepared.Binding.ExpiresAt; got != want {
			t.Errorf("expiry of the %s effect = %s, want %s", e.Prepared.Context.CausalID, got, want)
		}
	}
	checkAudit(t, w)
}
