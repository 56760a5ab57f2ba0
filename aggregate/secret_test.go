package aggregate_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func submitLetter(text, causal string) aggregate.Prepare {
	return rehearsal.Submit(rehearsal.Producer, "letter", `{"to":"bob","text":"`+text+`"}`, "run", events.CausalID(causal))
}

// A protected payload is sealed in two steps, and is stored durably only in the second step. The
// log contains only the salted digest, the reference and the exposed fields (specification section
// 14).
func TestProtectedPayloadStaysOutOfLog(t *testing.T) {
	w := rehearsal.LetterWorld()
	cmd := submitLetter("hush", "1")
	wantSealRequest := func(step string) {
		t.Helper()
		if d := mustSucceed(t, w.Do(cmd)); !d.Seal || len(d.Events) > 0 || d.EffectID != "" {
			t.Fatalf("%s: %+v", step, d)
		}
	}
	wantSealRequest("no digests")
	cmd.Sealing = rehearsal.Sealing(&cmd.Request)
	wantSealRequest("no durable copy")
	cmd.Sealing.Stored = true
	d := mustSucceed(t, w.Do(cmd))
	e := w.State.Effect(d.EffectID)
	if d.Seal || e.State != wire.StateAdmitted {
		t.Fatalf("%+v", d)
	}
	p := e.Prepared
	if p.Payload != nil || string(p.Exposed) != `{"to":"bob"}` || p.PayloadRef != "effects.payload.main."+string(cmd.Sealing.PayloadSHA256) || p.Binding.MaxCost["usd_cents"] != 1 {
		t.Errorf("%s", events.CanonicalOf(p))
	}
	for _, entry := range w.Entries {
		if strings.Contains(string(entry.Body), "hush") || strings.Contains(string(entry.Body), string(events.DigestBytes(cmd.Request.Payload))) {
			t.Errorf("entry %d leaks the payload", entry.Seq)
		}
	}

	// A repeated request needs only the payload's digests, and the ledger asks for them if they are
	// missing.
	again := submitLetter("hush", "1")
	cmd = again
	wantSealRequest("a repeat without digests")
	again.Sealing = rehearsal.Sealing(&again.Request)
	if r := mustSucceed(t, w.Do(again)); !r.Repeat || r.EffectID != d.EffectID || r.Seal {
		t.Errorf("%+v", r)
	}
	other := submitLetter("loud", "1")
	other.Sealing = rehearsal.Sealing(&other.Request)
	wantRefusal(t, w.Do(other), wire.BindingMismatch)
}

// An effect that the policy denies is recorded, but its payload is not stored.
func TestDeniedPayloadIsNotStored(t *testing.T) {
	w := rehearsal.LetterWorld()
	mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: rehearsal.DenyAll}))
	cmd := submitLetter("hush", "1")
	cmd.Sealing = rehearsal.Sealing(&cmd.Request)
	d := w.Do(cmd)
	wantRefusal(t, d, wire.PolicyDenied)
	if d.Seal || w.State.Effect(d.EffectID).State != wire.StateRefused {
		t.Errorf("%+v", d)
	}
}

// The payload of a refused request is never stored.
func TestRefusedPayloadIsNotStored(t *testing.T) {
	w := rehearsal.LetterWorld()
	limits := rehearsal.Limits
	for name, c := range map[string]struct {
		cmd  aggregate.Prepare
		want wire.Code
	}{
		"schema":    {rehearsal.Submit(rehearsal.Producer, "letter", `{"to":"bob"}`, "run", "1"), wire.InputSchemaViolation},
		"task":      {rehearsal.Submit(rehearsal.Stranger, "letter", `{"to":"bob","text":"x"}`, "run", "1"), wire.UnknownTask},
		"too large": {submitLetter(strings.Repeat("x", int(limits.RecordBytes)), "1"), wire.RecordTooLarge},
	} {
		c.cmd.Sealing = rehearsal.Sealing(&c.cmd.Request)
		d := w.Do(c.cmd)
		if wantRefusal(t, d, c.want); d.Seal {
			t.Errorf("%s: the rules requested sealing", name)
		}
	}
}
