package aggregate_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// prepareWithService prepares an effect whose context has a service, and does not admit it.
func (w retryFixture) prepareWithService(step, tokenID string) events.EffectID {
	w.t.Helper()
	held := submitCharge(step)
	held.Admit, held.TokenID, held.Request.Service = false, tokenID, new("secret-till")
	return w.mustDo(held)
}

func TestAdmissionWithoutContextChangesNothing(t *testing.T) {
	w := newRetryFixture(t)
	id := w.prepareWithService("held", "")
	bare := w.Admit(rehearsal.Producer, id)
	bare.Request.SealedContext = wire.SealedContext{}
	d := w.Do(bare)
	wantRefusal(t, d, wire.InvalidRequest)
	if len(d.Events) > 0 {
		t.Errorf("events = %v, want none", d.Events)
	}
	const fields = `"run_id" and "causal_id" and "service"`
	if text := d.Refusal.Message; !strings.Contains(text, fields) || strings.Contains(text, "secret-till") {
		t.Errorf("message = %q, want %s without their values", text, fields)
	}
	w.mustDo(w.Admit(rehearsal.Producer, id))
	if d := w.Do(bare); d.Refusal != nil || !d.Repeat {
		t.Errorf("after the admission: refusal = %v, repeat = %v; want a repeat", d.Refusal, d.Repeat)
	}
}

func TestContextMismatchEndsTheEffectAndNamesTheFields(t *testing.T) {
	w := newRetryFixture(t)
	add := newAddTokenCommand(w.World, rehearsal.Producer, "secret", 0)
	w.mustDo(add)
	for _, c := range []struct {
		step, tokenID, fields string
		change                func(*wire.SealedContext)
	}{
		{"omitted", "", `in "service"`, func(c *wire.SealedContext) { c.Service = nil }},
		{"other", "", `in "service"`, func(c *wire.SealedContext) { c.Service = new("secret-other") }},
		{"partial", "", `in "run_id" and "causal_id"`, func(c *wire.SealedContext) { c.RunID, c.CausalID = nil, nil }},
		{"source", add.Token.ID, `in "auth.source"`, func(*wire.SealedContext) {}},
		{"source, no context", add.Token.ID, `"service" and "auth.source"`, func(c *wire.SealedContext) { *c = wire.SealedContext{} }},
	} {
		id := w.prepareWithService(c.step, c.tokenID)
		admit := w.Admit(rehearsal.Producer, id)
		c.change(&admit.Request.SealedContext)
		d := w.Do(admit)
		wantRefusal(t, d, wire.EffectContextMismatch)
		if text := d.Refusal.Message; !strings.Contains(text, c.fields) || strings.Contains(text, "secret-") {
			t.Errorf("%s: message = %q, want %s without values", c.step, text, c.fields)
		}
		admit.Request.SealedContext = wire.SealedContext{}
		wantRefusal(t, w.Do(admit), wire.EffectContextMismatch) // the stored refusal
	}
}
