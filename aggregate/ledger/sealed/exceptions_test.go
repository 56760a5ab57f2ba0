package sealed

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Invariant S9. The ledger has an open effect with the first ID, and none with the second.
func TestExceptionLastsWhileItsCallIsOpen(t *testing.T) {
	t.Parallel()
	b := newFixture(t, Config{ResponseKeep: time.Hour})
	open, ended := newUnprotectedEffect(string(b.submitLetter("open").ID)), newUnprotectedEffect("ended")
	for _, e := range []*aggregate.Effect{open, ended} {
		e.Prepared.Binding.Adapter.Kind = operation.KindCaller
		b.storeResponse(e, false, events.OutcomeUnknown, "boom")
		b.readStoredResponse(e)
		m, err := b.responses.getLastMessage(t.Context(), responseSubject(e.Tenant, e.ID))
		if err != nil || m.Header.Get(jetstream.MsgTTLHeader) != "" {
			t.Fatalf("message = %+v, %v, want one without a TTL", m, err)
		}
	}
	for _, age := range []time.Duration{0, 2 * time.Hour, 3 * time.Hour} {
		err := b.responses.Tidy(t.Context(), func(context.Context) (*aggregate.State, events.Instant, error) {
			return b.State, events.InstantOf(time.Now().Add(age)), nil
		})
		_, hasOpen := b.readStoredResponse(open)
		_, hasEnded := b.readStoredResponse(ended)
		if err != nil || !hasOpen || hasEnded != (age == 0) {
			t.Errorf("after %v: kept = %v and %v (%v), want the first always, and the second for an hour", age, hasOpen, hasEnded, err)
		}
	}
}
