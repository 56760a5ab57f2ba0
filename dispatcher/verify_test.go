package dispatcher

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// The dispatcher recomputes every digest in an admission, and returns an error that identifies the
// field that does not match.
func TestVerifyDetectsDigestMismatch(t *testing.T) {
	w := rehearsal.New()
	good := w.State.Effect(w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":100}`, "run", "1")).EffectID)
	if err := verifyAdmission(w.State, good); err != nil {
		t.Fatal(err)
	}
	for field, change := range map[string]func(e *aggregate.Effect, permit *events.Permit){
		"payload_sha256": func(e *aggregate.Effect, _ *events.Permit) {
			e.Prepared.Payload = events.Raw(`{"account":"a","amount":1}`)
		},
		"context_sha256": func(e *aggregate.Effect, _ *events.Permit) { e.Prepared.Context.Principal = "other" },
		"binding_digest": func(e *aggregate.Effect, _ *events.Permit) { e.Prepared.Binding.Resource = "account/b" },
		"permit":         func(_ *aggregate.Effect, p *events.Permit) { p.EffectID = "another" },
		"permit_sha256":  func(_ *aggregate.Effect, p *events.Permit) { p.ExpiresAt++ },
		"intent_sha256":  func(e *aggregate.Effect, _ *events.Permit) { e.Admission.Intent.Reservation.ReservationID = "another" },
		"receipt_id":     func(e *aggregate.Effect, _ *events.Permit) { e.Admission.Receipt.DurablePosition.Seq++ },
		"store_fingerprint": func(e *aggregate.Effect, _ *events.Permit) {
			r := &e.Admission.Receipt
			r.StoreFingerprint, r.ReceiptID = events.ZeroDigest, ""
			r.ReceiptID = events.ReceiptID("rc_" + string(events.DigestOf(*r)))
		},
	} {
		e, prepared, admission, permit := *good, *good.Prepared, *good.Admission, *good.Permit
		e.Prepared, e.Admission, e.Permit = &prepared, &admission, &permit
		change(&e, &permit)
		if err := verifyAdmission(w.State, &e); err == nil || !strings.Contains(err.Error(), ": "+field+" does not match") {
			t.Errorf("%s: %v", field, err)
		}
	}
	e := *good
	e.Permit = nil
	if verifyAdmission(w.State, &e) == nil {
		t.Error("an admission without a permit passed verification")
	}
}

// An effect that was admitted before the ledger was recovered still carries the fingerprint of the
// old store. It must pass verification anyway, so that it can be sent.
func TestVerifyAfterRecovery(t *testing.T) {
	w := rehearsal.New()
	id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":100}`, "run", "1")).EffectID
	if d := w.Do(aggregate.RecoverLedger{From: "export", Fingerprint: events.ZeroDigest}); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	if err := verifyAdmission(w.State, w.State.Effect(id)); err != nil {
		t.Error(err)
	}
}

// A renderCounter builds no request.
type renderCounter struct{ calls int }

func (r *renderCounter) Render(Send) (Shot, error) { r.calls++; return nil, errors.New("no request") }

// An earlier release has admitted the effect, for which log format 1 calculates 1998 cents from 19.99.
func TestMiscalculatedEffectIsNeitherSentNorResubmitted(t *testing.T) {
	w := rehearsal.NewInFormat1(rehearsal.Price)
	w.Upgrade()
	w.Do(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	e := w.State.Effect(w.Do(rehearsal.Submit(rehearsal.Producer, "price", `{"amount":19.5}`, "run", "1")).EffectID)
	contract := w.State.Operation("price", 1).Contract
	for amount, want := range map[string]int{"19.5": 2, "19.99": 0} {
		e.Prepared.Payload = events.Raw(`{"amount":` + amount + `}`)
		payload, _ := operation.ParsePayload(e.Prepared.Payload)
		adapter := new(renderCounter)
		d := &Dispatcher{cfg: Config{Adapters: map[string]Adapter{contract.Kind: adapter}, Last: func() bool { return true }}.withDefaults()}
		_, sendErr := d.render(t.Context(), w.State, e, "nonce", false)
		_, againErr := Again(t.Context(), adapter, e, payload, contract, nil, time.Now())
		if adapter.calls != want || !errors.As(againErr, new(aggregate.NotSent)) {
			t.Errorf("%s: the adapter was called %d times (%v; %v), want %d", amount, adapter.calls, sendErr, againErr, want)
		}
	}
}
