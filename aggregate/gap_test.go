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
	w := rehearsal.NewInFormat1()
	since := w.State.Head().Time
	w.Tick(time.Minute)
	up := w.Takeover().(aggregate.OpenLedger)
	up.Upgrade = true
	mustSucceed(t, w.Do(up))
	mustSucceed(t, w.Do(newConfirmGapCommand(since)))
	wantRefusal(t, w.Do(submitCharge("c")), wire.Unsupported)
	mustSucceed(t, w.Do(newConfirmGapCommand(w.State.Head().Time)))
	wantRefusal(t, w.Do(submitCharge("c")), wire.Unsupported)
	mustSucceed(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"charge"}}}))
	mustSucceed(t, w.Do(submitCharge("c")))
	checkAuditAndDigest(t, w)

	w = rehearsal.NewInFormat1()
	up = w.Takeover().(aggregate.OpenLedger)
	up.Upgrade = true
	mustSucceed(t, w.Do(up))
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
	w := rehearsal.NewInFormat(2)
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
