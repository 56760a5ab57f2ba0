package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// A ledger that has lost its record of a request creates a new effect for the repeated request, but
// reuses the same idempotency key (specification section 3).
func TestIdempotencyKeyIsStableAcrossRestores(t *testing.T) {
	submit := func(causal string, age time.Duration) *events.Binding {
		w := rehearsal.New()
		w.Tick(age)
		return &w.State.Effect(mustSucceed(t, w.Do(submitCharge(causal))).EffectID).Prepared.Binding
	}
	first, again, other := submit("1", 0), submit("1", time.Hour), submit("2", 0)
	if first.EffectID == again.EffectID {
		t.Fatal("both ledgers created the same effect id")
	}
	if first.IdempotencyKey != again.IdempotencyKey {
		t.Errorf("the same request has the keys %s and %s", first.IdempotencyKey, again.IdempotencyKey)
	}
	if first.IdempotencyKey == other.IdempotencyKey {
		t.Error("another request has the same key")
	}
}
