package aggregate_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An effect that was open when a gap in the history began may have been sent by another copy of the
// ledger. The effect therefore becomes unknown, reserves its maximum cost and is never claimed. New
// requests are accepted only if the service would deduplicate them.
func TestGapMakesOpenEffectsUnknown(t *testing.T) {
	w := rehearsal.New()
	submit := func(operation events.OperationName, causal events.CausalID) events.EffectID {
		t.Helper()
		return mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, operation, plainPayload, "run", causal))).EffectID
	}
	finished := submit("charge", "over")
	mustSucceed(t, w.Do(w.Claim(finished)))
	mustSucceed(t, w.Do(w.Report(finished, events.OutcomeSucceeded, nil)))
	waiting, admitted, sent := submit("wire", "waiting"), submit("charge", "admitted"), submit("charge", "sent")
	hold := submitCharge("held")
	hold.Admit = false
	held := mustSucceed(t, w.Do(hold)).EffectID
	mustSucceed(t, w.Do(w.Claim(sent)))
	claim, since := w.Claim(admitted), w.State.Head().Time

	mustSucceed(t, w.Restart())
	confirm := aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere"}, HistoryMissing: true, Since: since}
	mustSucceed(t, w.Do(confirm))
	for len(w.State.Astray(1)) > 0 {
		mustSucceed(t, w.Do(aggregate.LoseTrack{Limit: 3}))
	}
	for _, id := range []events.EffectID{waiting, admitted, sent, held} {
		e := w.State.Effect(id)
		if e.State != wire.StateUnknown || e.Unknown.Reason != events.ReasonHistoryMissing {
			t.Errorf("%s %s is %s", e.Operation(), e.Prepared.Context.CausalID, e.State)
		}
	}
	if got := w.State.Effect(finished).State; got != wire.StateSettled {
		t.Errorf("the finished effect is now %s", got)
	}
	if account := w.State.Task("main", "t").Accounts["usd_cents"]; account.Unknown != 400 || account.Reserved != 400 {
		t.Errorf("account after four unknown effects of 100: %+v", account)
	}
	if d := w.Do(claim); d.Claimed {
		t.Error("an unknown effect is claimed")
	}

	submit("charge", "new")
	note := rehearsal.Submit(rehearsal.Producer, "note", plainPayload, "run", "note")
	wantRefusal(t, w.Do(note), wire.Unsupported)
	mustSucceed(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"note"}}}))
	mustSucceed(t, w.Do(note))
	if left := w.State.Astray(1); len(left) > 0 {
		t.Errorf("the second confirmation made %s astray", left)
	}
	for _, id := range []events.EffectID{waiting, admitted} {
		mustSucceed(t, w.Do(aggregate.SettleByOperator{Caller: rehearsal.Operator, EffectID: id, Outcome: events.OutcomeSucceeded}))
	}
	for _, fault := range w.State.Check() {
		t.Errorf("the state violates an invariant: %v", fault)
	}
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("first finding = %+v, want none and the digest of the state", r.First)
	}
}

// checkAuditAndDigest audits the log of w. It checks that the audit finds no violations, and that
// it arrives at the same state digest as w.
func checkAuditAndDigest(t rapid.TB, w *rehearsal.World) {
	t.Helper()
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("%+v", r.First)
	}
}

// newConfirmGapCommand returns a command by which the owner confirms that the history since the
// given time is missing.
func newConfirmGapCommand(since events.Instant, allow ...events.OperationName) aggregate.ConfirmPlace {
	return aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: allow}, HistoryMissing: true, Since: since}
}

// In log format 1, idempotency keys are derived from effect IDs. After a gap in such a log, a
// repeated request would get a new key that the service does not recognize, so new effects are
// refused.
func TestGapInFormat1BlocksNewEffects(t *testing.T) {
	w := rehearsal.Recorded("format1/start")
	since := w.State.Head().Time
	w.Tick(time.Minute)
	w.Upgrade()
	mustSucceed(t, w.Do(newConfirmGapCommand(since)))
	wantRefusal(t, w.Do(submitCharge("c")), wire.Unsupported)
	mustSucceed(t, w.Do(newConfirmGapCommand(w.State.Head().Time)))
	wantRefusal(t, w.Do(submitCharge("c")), wire.Unsupported)
	mustSucceed(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"charge"}}}))
	mustSucceed(t, w.Do(submitCharge("c")))
	checkAuditAndDigest(t, w)

	w = rehearsal.Recorded("format1/start")
	w.Upgrade()
	w.Tick(time.Minute)
	mustSucceed(t, w.Do(newConfirmGapCommand(w.State.Head().Time)))
	mustSucceed(t, w.Do(submitCharge("c"))) // the missing history used the current key format
	checkAuditAndDigest(t, w)
}

// Another copy of the ledger may have processed the same request queue. A request that was queued
// before the gap is therefore accepted only if the service deduplicates it, even if the owner
// allows the operation.
func TestRequestQueuedBeforeGapNeedsDeduplication(t *testing.T) {
	w := rehearsal.New()
	queued := func(operation events.OperationName, causal events.CausalID, since events.Instant) aggregate.Prepare {
		c := rehearsal.Submit(rehearsal.Producer, operation, plainPayload, "run", causal)
		c.Queued = since
		return c
	}
	w.Tick(time.Minute)
	before := w.At
	w.Tick(time.Minute)
	mustSucceed(t, w.Restart())
	mustSucceed(t, w.Do(newConfirmGapCommand(w.State.Head().Time, "note")))
	wantRefusal(t, w.Do(queued("note", "old", before)), wire.Unsupported)
	mustSucceed(t, w.Do(queued("charge", "old", before)))
	w.Tick(time.Minute)
	mustSucceed(t, w.Do(queued("note", "new", w.At)))
	checkAuditAndDigest(t, w)
}

// A later gap does not supersede an earlier one. Requests stay refused once the service has
// forgotten the keys from the earlier gap.
func TestLaterGapDoesNotSupersedeEarlierGap(t *testing.T) {
	w := rehearsal.New()
	since := w.State.Head().Time
	w.Tick(30 * time.Hour) // the service remembers keys for 24 hours
	mustSucceed(t, w.Restart())
	mustSucceed(t, w.Do(newConfirmGapCommand(since)))
	open := w.OpenTask(rehearsal.Operator, "t2", "", events.Amounts{"usd_cents": 10_000}, rehearsal.Producer)
	open.ExpiresAt = w.At.Add(24 * time.Hour)
	mustSucceed(t, w.Do(open))
	lost := rehearsal.Submit(rehearsal.Producer, "charge", plainPayload, "run", "lost")
	lost.Request.TaskID = "t2"
	wantRefusal(t, w.Do(lost), wire.Unsupported)
	w.Tick(time.Minute)
	mustSucceed(t, w.Restart())
	mustSucceed(t, w.Do(newConfirmGapCommand(w.State.Head().Time)))
	wantRefusal(t, w.Do(lost), wire.Unsupported)
	mustSucceed(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"charge"}}}))
	mustSucceed(t, w.Do(lost))
	checkAuditAndDigest(t, w)
}

// When the owner allows an operation despite a gap in the history, the exemption covers only the
// gaps that already exist, and not any later ones.
func TestAllowDoesNotCoverLaterGaps(t *testing.T) {
	w := rehearsal.New()
	mustSucceed(t, w.Do(newConfirmGapCommand(w.State.Head().Time, "note")))
	mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "note", plainPayload, "run", "first")))
	w.Tick(time.Hour)
	mustSucceed(t, w.Restart())
	mustSucceed(t, w.Do(newConfirmGapCommand(w.State.Head().Time)))
	wantRefusal(t, w.Do(rehearsal.Submit(rehearsal.Producer, "note", plainPayload, "run", "second")), wire.Unsupported)
	checkAuditAndDigest(t, w)
}

// The service eventually discards the idempotency keys that were used during a gap in the history.
// From then on a new request could duplicate a lost one, so new requests are refused until the
// owner allows the operation. Effects that were prepared before that point expire before the keys
// are discarded.
func TestGapBlocksEffectsAfterKeyRetention(t *testing.T) {
	w := rehearsal.New()
	since := w.State.Head().Time
	w.Tick(time.Minute)
	mustSucceed(t, w.Restart())
	mustSucceed(t, w.Do(newConfirmGapCommand(since)))
	contract := w.State.Operation("charge", 0).Contract
	until := w.State.Recognized(contract)
	if want := since.Add(contract.Idempotency.Retention - contract.Timeout - time.Minute); until != want {
		t.Fatalf("Recognized = %s, want %s", until, want)
	}
	open := w.OpenTask(rehearsal.Operator, "t2", "", events.Amounts{"usd_cents": 10_000}, rehearsal.Producer)
	open.ExpiresAt = until.Add(time.Hour)
	mustSucceed(t, w.Do(open))
	submit := func(causal events.CausalID) aggregate.Prepare {
		c := rehearsal.Submit(rehearsal.Producer, "charge", plainPayload, "run", causal)
		c.Request.TaskID = "t2"
		return c
	}
	w.Tick(until.Sub(w.State.Head().Time) - 10*time.Second)
	early := mustSucceed(t, w.Do(submit("early"))).EffectID
	if got := w.State.Effect(early).Prepared.Binding.ExpiresAt; got != until {
		t.Errorf("the binding expires at %s, want the end of key retention at %s", got, until)
	}
	w.Tick(10 * time.Second)
	wantRefusal(t, w.Do(submit("late")), wire.Unsupported)
	mustSucceed(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"charge"}}}))
	mustSucceed(t, w.Do(submit("late")))
	checkAuditAndDigest(t, w)
}

// After a gap in the history, a task's total reservation can exceed [events.MaxAmount]. The total
// must still be stored without loss of precision.
func TestGapReservationCanExceedMaxAmount(t *testing.T) {
	// Use format 2, because later formats do not reserve anything for an effect that exceeds its
	// budget.
	w := rehearsal.Reenact(t, 2)
	for i, amount := range []int64{events.MaxAmount, 2} {
		cmd := rehearsal.Prepare(rehearsal.Producer, "charge", fmt.Sprintf(`{"account":"a","amount":%d}`, amount), "run", events.CausalID(fmt.Sprint(i)))
		mustSucceed(t, w.Do(cmd))
	}
	mustSucceed(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere"}, HistoryMissing: true, Since: w.State.Head().Time}))
	mustSucceed(t, w.Do(aggregate.LoseTrack{Limit: 3}))
	record, _ := w.State.Record(aggregate.Key{Kind: aggregate.KindTask, ID: "main\x00t"})
	if want := fmt.Sprintf(`"reserved":%d`, events.MaxAmount+2); !strings.Contains(string(record), want) {
		t.Errorf("want %s: %s", want, record)
	}
}

// After a gap in the history, an effect that is too expensive to have been admitted without
// amending its task becomes unknown, but does not reserve any budget. Topping up the budget later
// does not cause the effect to be sent. Each charge in this test has a maximum cost of 100.
func TestGapReservesBudgetOnlyForAdmissibleEffects(t *testing.T) {
	t.Parallel()
	cents := func(n int64) events.Amounts { return events.Amounts{"usd_cents": n} }
	for name, c := range map[string]struct {
		format           int
		budget, exposure events.Amounts
		earlier          string // the outcome of an earlier charge, if there is one
		holds            bool
	}{
		"fits exactly":         {events.NewestLogFormat, cents(100), nil, "", true},
		"above the budget":     {events.NewestLogFormat, cents(99), nil, "", false},
		"above the exposure":   {events.NewestLogFormat, cents(500), cents(99), "", false},
		"budget is spent":      {events.NewestLogFormat, cents(150), nil, "spent", false},
		"budget only reserved": {events.NewestLogFormat, cents(150), nil, "reserved", true},
		"format 2":             {2, cents(99), nil, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.Reenact(t, c.format)
			open := w.OpenTask(rehearsal.Operator, "small", "", c.budget, rehearsal.Producer)
			open.Request.Exposure = c.exposure
			mustSucceed(t, w.Do(open))
			prepare := func(causal events.CausalID) events.EffectID {
				return mustSucceed(t, w.Do(rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "small", Operation: "charge",
					Payload: events.Raw(plainPayload), SealedContext: rehearsal.Sealed("run", causal)}))).EffectID
			}
			if c.earlier != "" {
				id := prepare("earlier")
				mustSucceed(t, w.Do(w.Admit(rehearsal.Producer, id)))
				if c.earlier == "spent" {
					mustSucceed(t, w.Do(w.Claim(id)))
					mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
				}
			}
			id := prepare("open")
			mustSucceed(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere"}, HistoryMissing: true, Since: w.At}))
			mustSucceed(t, w.Do(aggregate.LoseTrack{Limit: 8}))
			if x := w.State.View(w.State.Effect(id), w.At); x.State != wire.StateUnknown || len(x.Reservation) > 0 != c.holds {
				t.Errorf("the effect is %s and holds %v", x.State, x.Reservation)
			}
			w.Upgrade()
			if !c.holds {
				if held := w.State.Task("main", "small").Accounts["usd_cents"].Reserved; held != 0 {
					t.Errorf("the task holds %d", held)
				}
				mustSucceed(t, w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "small", Budgets: cents(9000), Exposure: cents(9000)})))
				if d := w.Do(w.Admit(rehearsal.Producer, id)); len(d.Events) > 0 {
					t.Errorf("the effect is admitted after the gap: %+v", d.Events)
				}
				mustSucceed(t, w.Do(w.Settle(rehearsal.Operator, id, events.OutcomeSucceeded)))
			}
			w.Tick(48 * time.Hour)
			mustSucceed(t, w.Do(aggregate.Sweep{Limit: 8}))
			a := audit.New()
			for _, s := range w.Entries {
				a.Entry(s)
			}
			if first := a.Report().First; first != nil {
				t.Errorf("%+v", first)
			}
		})
	}
}

func (w *billFixture) collectEverything(id events.EffectID) {
	w.t.Helper()
	w.Tick(30 * 24 * time.Hour)
	w.mustDo(aggregate.Collect{Limit: 10})
	if w.State.Effect(id) != nil {
		w.t.Fatal("the effect is live, want it collected")
	}
}

func TestReturnedPaymentWithAListedKeyNeedsAttention(t *testing.T) {
	for name, story := range map[string]func(*billFixture, events.EffectID){
		"returned after the gap": func(w *billFixture, id events.EffectID) {
			w.loseHistory()
			w.mustDo(sentAccount)
			w.release(id)
		},
		"returned before the gap": func(w *billFixture, id events.EffectID) {
			w.release(id)
			w.loseHistory()
			w.mustDo(w.sentStep(id))
		},
		"collected before the gap": func(w *billFixture, id events.EffectID) {
			sent := w.sentStep(id)
			w.release(id)
			w.collectEverything(id)
			w.loseHistory()
			w.mustDo(sent)
		},
		"collected after the gap": func(w *billFixture, id events.EffectID) {
			w.loseHistory()
			w.mustDo(w.sentStep(id))
			w.release(id)
			w.collectEverything(id)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newBillFixture(t)
			id := w.pay(billRefusesDuplicates)
			story(w, id)
			w.wantCause(id, aggregate.Wait{}, "history_missing")
			w.mustDo(dismissal(id))
			w.wantCause(id, aggregate.Wait{}, "")
			w.wantAuditToPass()
		})
	}
}

// Even a payment from before the gap can have been returned in it, and replaced by its correction.
func TestLateCorrectionMayHaveBeenPaidOnlyAcrossAGap(t *testing.T) {
	type step func(*billFixture, events.EffectID)
	var (
		gap     step = func(w *billFixture, _ events.EffectID) { w.loseHistory(); w.Do(aggregate.LoseTrack{Limit: 10}) }
		pay     step = func(w *billFixture, id events.EffectID) { w.end(id, events.OutcomeSucceeded, 9) }
		correct step = func(w *billFixture, id events.EffectID) { w.Do(invoiceRequest(6, id)) }
		collect step = (*billFixture).collectEverything
		timeOut step = func(w *billFixture, id events.EffectID) {
			w.mustDo(w.Report(w.mustDo(w.Claim(id)), events.OutcomeUnknown, nil))
		}
		settle step = func(w *billFixture, id events.EffectID) {
			w.mustDo(w.SettleAt(rehearsal.Operator, id, events.OutcomeSucceeded, usdCents(9)))
		}
	)
	for name, c := range map[string]struct {
		story []step
		want  bool
	}{
		"no gap":                       {[]step{pay, correct}, false},
		"paid before the gap":          {[]step{pay, gap, correct}, true},
		"corrected before the gap":     {[]step{pay, correct, gap}, true},
		"settled before the gap":       {[]step{timeOut, settle, gap, correct}, true},
		"unsent at the gap":            {[]step{gap, settle, correct}, true},
		"unknown at the gap":           {[]step{timeOut, gap, settle, correct}, true},
		"settled between two gaps":     {[]step{gap, settle, gap, correct}, true},
		"collected after a settlement": {[]step{gap, settle, correct, collect}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newInvoiceFixture(t, billHasNoKey)
			id := w.mustDo(invoiceRequest(9, ""))
			for _, next := range c.story {
				w.Tick(time.Second)
				next(w, id)
			}
			v := w.State.Verdict(id, aggregate.Conditions{}, w.At)
			if v.Fate != wire.FateDone || v.Superseded == nil {
				t.Fatalf("verdict = %+v, want a done step with a correction", v)
			}
			if got := words.LostCorrection(v); (got != "") != c.want {
				t.Errorf("advice = %q, want a lost correction = %v", got, c.want)
			}
		})
	}
}

// A recovery pins the ledger to the new store and can be recorded only once. Afterwards, the ledger
// can be opened only on that store, earlier receipts remain valid, and the audit finds no problems.
func TestRecoveryPinsNewStore(t *testing.T) {
	w := rehearsal.New()
	before := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	last, old := w.State.Head().Last, w.State.Head().Fingerprint
	recovery := aggregate.RecoverLedger{From: "backup", Fingerprint: events.DigestBytes([]byte("another store"))}
	wantRefusal(t, rehearsal.Empty().Do(recovery), wire.LedgerUntrusted)
	d := mustSucceed(t, w.Do(recovery))
	want := events.LedgerRecovered{From: "backup", LastGood: last, OldFingerprint: old, NewFingerprint: recovery.Fingerprint}
	if got := d.Events[0].Data; got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	wantRefusal(t, w.Do(recovery), wire.LedgerUntrusted)
	open := w.Takeover().(aggregate.OpenLedger)
	wantRefusal(t, w.Do(open), wire.LedgerUntrusted)
	open.Fingerprint = recovery.Fingerprint
	mustSucceed(t, w.Do(open))
	after := mustSucceed(t, w.Do(submitCharge("2"))).EffectID
	for id, store := range map[events.EffectID]events.Digest{before: old, after: recovery.Fingerprint} {
		if got := w.State.Effect(id).Admission.Receipt.StoreFingerprint; got != store || !w.State.Head().Pinned(got) {
			t.Errorf("the receipt of %s has store %s, want %s", id, got, store)
		}
	}
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("%+v", r.First)
	}
}
