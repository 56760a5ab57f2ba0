package aggregate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A versionFixture has version 1 of "bill", which has no business key.
type versionFixture struct{ *billFixture }

func newVersionFixture(t *testing.T, format int) versionFixture {
	w := versionFixture{&billFixture{retryFixture: retryFixture{rehearsal.NewIn(format), t}}}
	t.Cleanup(func() { checkAuditAndDigest(t, w.World) })
	w.mustDo(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	w.mustDo(billVersion(1, ""))
	return w
}

func billVersion(version int64, more string) aggregate.RegisterOperation {
	text := strings.Replace(rehearsal.Bill(billHasNoKey).Text, "version: 4\n", fmt.Sprintf("version: %d\n", version), 1)
	return aggregate.RegisterOperation{Contract: rehearsal.Contract(text + more + "\n")}
}

func (w versionFixture) request(version int64) aggregate.Prepare {
	return w.billCommand(rehearsal.Producer, version, 5)
}

// wantOpen checks which versions take a new step, in the state and in one that is loaded from its records.
func (w versionFixture) wantOpen(want ...int64) {
	w.t.Helper()
	loaded := aggregate.New()
	w.State.EachRecord(func(k aggregate.Key, b []byte) {
		if err := loaded.Load(k, b); err != nil {
			w.t.Fatal(err)
		}
	})
	for _, o := range loaded.Operations() {
		if v := o.Contract.Version; o.Contract.Name == "bill" {
			d, isOpen := w.Do(w.request(v)), slices.Contains(want, v)
			isRefused := d.Refusal != nil && d.Refusal.Code == wire.OperationRetired && len(d.Events) == 0
			if isRefused == isOpen || o.TakesNewSteps() != isOpen || w.State.OperationView(o).TakesNewSteps() != isOpen {
				w.t.Errorf("version %d: refusal = %v, takes new steps = %v, want only %v open", v, d.Refusal, o.TakesNewSteps(), want)
			}
		}
	}
}

// Invariant A39.
func TestNewestVersionDecidesWhichAreOpen(t *testing.T) {
	w := newVersionFixture(t, 8)
	w.mustDo(billVersion(2, ""))
	wantRefusal(t, w.Do(billVersion(3, "also_accept: [1]")), wire.Unsupported)
	w.Upgrade()
	w.wantOpen(1, 2)
	w.mustDo(billVersion(4, "also_accept: [2]"))
	w.wantOpen(2, 4)
	w.mustDo(billVersion(3, "also_accept: [1]")) // out of order
	w.wantOpen(2, 4)
	w.mustDo(billVersion(5, "also_accept: [1, 4]"))
	w.wantOpen(1, 4, 5)
	w.mustDo(aggregate.RetireOperation{Name: "bill", Version: 5})
	w.wantOpen(2, 4)
	w.mustDo(aggregate.RetireOperation{Name: "bill", Version: 4})
	w.wantOpen(1, 3)
	w.mustDo(aggregate.RetireOperation{Name: "bill", Version: 3})
	w.wantOpen(1, 2)
}

// Invariant A39.
func TestClosedVersionFinishesItsSteps(t *testing.T) {
	replace := func(c aggregate.Prepare, id events.EffectID) aggregate.Prepare { c.Replaces = id; return c }
	throttle := func(w versionFixture, id events.EffectID) { w.mustDo(w.RateLimited(w.mustDo(w.Claim(id)))) }
	decline := func(w versionFixture, id events.EffectID) { w.end(id, events.OutcomeFailed, 0) }
	for name, c := range map[string]struct {
		end  func(versionFixture, events.EffectID)
		next func(aggregate.Prepare, events.EffectID) aggregate.Command
	}{
		"a repeat":            {func(versionFixture, events.EffectID) {}, func(c aggregate.Prepare, _ events.EffectID) aggregate.Command { return c }},
		"a retry":             {throttle, func(c aggregate.Prepare, _ events.EffectID) aggregate.Command { return withRetry(c) }},
		"the same payload":    {decline, func(c aggregate.Prepare, id events.EffectID) aggregate.Command { return replace(c, id) }},
		"an operator's retry": {throttle, func(_ aggregate.Prepare, id events.EffectID) aggregate.Command { return retryAsOperator(id, false) }},
		"a reissue":           {decline, func(_ aggregate.Prepare, id events.EffectID) aggregate.Command { return retryAsOperator(id, true) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newVersionFixture(t, 8)
			request := w.request(1)
			id := w.mustDo(request)
			w.Upgrade()
			w.mustDo(billVersion(2, "payload: protected")) // so a reissue cannot move there
			w.Do(aggregate.Sweep{Limit: 10, Recheck: true})
			c.end(w, id)
			if next := w.view(w.mustDo(w.Claim(w.mustDo(c.next(request, id))))); next.Version != 1 {
				t.Errorf("the attempt has version %d, want 1", next.Version)
			}
		})
	}
}

func retryAsOperator(id events.EffectID, replace bool) aggregate.RetryByOperator {
	return aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: id, Replace: replace}
}

// Invariants A32 and A39.
func TestClosedVersionTakesNoOtherRequestOfAStep(t *testing.T) {
	w := newVersionFixture(t, 9)
	first := w.billCommand(rehearsal.Producer, 1, 9)
	id := w.mustDo(first)
	w.mustDo(billVersion(2, ""))
	correct := func(c aggregate.Prepare, id events.EffectID, version int64, amount int) aggregate.Prepare {
		r := c.Request
		r.Version, r.Payload = version, events.Raw(fmt.Sprintf(`{"account":"Secret-7","amount":%d}`, amount))
		c = rehearsal.PrepareAs(rehearsal.Producer, r)
		c.Admit, c.Replaces = true, id
		return c
	}
	wantRefusal(t, w.Do(correct(first, id, 1, 6)), wire.OperationRetired)
	w.wantStopped(id, 6)
	id = w.mustDo(correct(first, id, 0, 6))
	wantRefusal(t, w.Do(correct(first, id, 1, 6)), wire.OperationRetired) // the same payload, but from another version
}

// Invariant A39.
func TestRequestQueuedBeforeTheClosingIsAccepted(t *testing.T) {
	w := newVersionFixture(t, 9)
	queue := func() aggregate.Prepare {
		w.Tick(time.Second)
		c := w.request(1)
		c.Queued = w.At
		return c
	}
	early := queue()
	w.mustDo(billVersion(2, ""))
	late := queue()
	w.mustDo(billVersion(3, ""))
	wantRefusal(t, w.Do(late), wire.OperationRetired)
	id := w.mustDo(early)
	if got := w.State.Effect(id).Prepared.QueuedAt; got != early.Queued {
		t.Errorf("queued_at = %v, want %v", got, early.Queued)
	}
	w.mustDo(w.RateLimited(w.mustDo(w.Claim(id))))
	w.mustDo(retryAsOperator(id, false))
}

func TestOnlyAnOpenVersionLacksSafeguards(t *testing.T) {
	w := newVersionFixture(t, 9)
	const strict = "payload: protected\nconditions: [{when: payload.amount < 9}]\n"
	lacks := func(version int64) []string { return w.State.OperationView(w.State.Operation("bill", version)).Lacks }
	w.mustDo(billVersion(2, strict))
	if got := slices.Concat(lacks(1), lacks(2)); len(got) > 0 {
		t.Errorf("a closed version and the newest lack %q, want nothing", got)
	}
	w.mustDo(billVersion(3, strict+"also_accept: [1, 2]"))
	if got, want := slices.Concat(lacks(1), lacks(2), lacks(3)), []string{"conditions[0]", "payload: protected"}; !slices.Equal(got, want) {
		t.Errorf("the versions lack %q, want %q", got, want)
	}
}

func keyedBill(version int64, prefix, more string) aggregate.RegisterOperation {
	return billVersion(version, fmt.Sprintf(`unique: {key: "%s/${payload.account}"%s}`, prefix, more))
}

// Invariant A40.
func TestNewKeyIsRefusedAfterPossibleActions(t *testing.T) {
	for _, isCollected := range []bool{false, true} {
		w := newVersionFixture(t, 9)
		admit := func() events.EffectID { return w.mustDo(w.request(1)) }
		w.end(admit(), events.OutcomeNoEffect, 0)
		w.end(admit(), events.OutcomeFailed, 0)
		admit()
		w.mustDo(w.Report(w.mustDo(w.Claim(w.mustDo(submitCharge("of another operation")))), events.OutcomeSucceeded, nil))
		if refusal := w.State.CheckNewKey(keyedBill(2, "a", "").Contract); refusal != nil {
			t.Fatalf("refusal before any action = %v, want none", refusal)
		}
		paid := w.end(admit(), events.OutcomeSucceeded, 5)
		w.end(admit(), events.OutcomeFailed, 1)
		w.lose(w.mustDo(w.Claim(admit())))
		w.mustDo(w.Claim(admit()))
		if isCollected {
			w.Tick(72 * time.Hour)
			w.mustDo(aggregate.Collect{Limit: 100})
			if w.State.Effect(paid) != nil {
				t.Fatal("the payment was not collected")
			}
		}
		d := w.Do(keyedBill(2, "a", ", since: 1"))
		if d.Refusal == nil || !strings.Contains(d.Refusal.Message, "4 earlier effects of bill") || !strings.Contains(d.Refusal.Message, `"since: 2"`) {
			t.Fatalf("collected = %v: refusal = %v, want the number 4 and the line to write", isCollected, d.Refusal)
		}
		w.mustDo(keyedBill(2, "a", ", since: 2"))
		w.mustDo(keyedBill(3, "a", ", since: 2, duplicate: approval"))
		w.mustDo(keyedBill(4, "a", ""))
		wantRefusal(t, w.Do(keyedBill(5, "b", ", since: 2")), wire.InvalidRequest)
		w.mustDo(billVersion(5, ""))
		w.mustDo(aggregate.RetireOperation{Name: "bill", Version: 5})
		wantRefusal(t, w.Do(keyedBill(6, "a", ", since: 2")), wire.InvalidRequest) // the effects of version 5 have no key
	}
}

// Invariants A40 and A41.
func TestNewKeyIsRefusedWhileARevocationHoldsTheOldOne(t *testing.T) {
	for _, collects := range []string{"never", "before", "afterward"} {
		t.Run(collects, func(t *testing.T) {
			w := newInvoiceFixture(t, billHoldsKeyForever)
			id := w.declineInvoice()
			if collects == "before" {
				w.collectEverything(id)
			}
			w.revokeStep(id, false)
			if collects == "afterward" {
				w.collectEverything(id)
			}
			wantRefusal(t, w.Do(keyedBill(7, "other", "")), wire.InvalidRequest)
			w.revokeStep(id, true)
			w.mustDo(keyedBill(7, "other", ""))
		})
	}
}

// Invariant A40.
func TestNewKeyIsRefusedAfterAGap(t *testing.T) {
	w := newVersionFixture(t, 9)
	w.mustDo(newConfirmGapCommand(w.At, "bill"))
	if d := w.Do(keyedBill(2, "a", "")); d.Refusal == nil || !strings.Contains(d.Refusal.Message, "history that is missing") {
		t.Errorf("refusal = %v, want one that names the missing history", d.Refusal)
	}
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(keyedBill(2, "a", "").Contract.Text, "name: bill", "name: new", 1))})
}

func TestNewKeyWaitsForFormat9(t *testing.T) {
	w := newVersionFixture(t, 8)
	w.end(w.mustDo(w.request(1)), events.OutcomeSucceeded, 5)
	if refusal := w.State.CheckNewKey(keyedBill(2, "a", "").Contract); refusal == nil || !strings.Contains(refusal.Message, "effectd ledger upgrade") {
		t.Errorf("refusal = %v, want one that names the upgrade", refusal)
	}
	wantRefusal(t, w.Do(keyedBill(2, "a", ", since: 2")), wire.Unsupported)
	w.Upgrade()
	w.mustDo(keyedBill(2, "a", ", since: 2"))
}

func TestFileModeIsPrivateOrInherited(t *testing.T) {
	w := retryFixture{rehearsal.NewIn(8), t}
	wantMode := func(name events.OperationName, version int64, more string, want uint32) {
		t.Helper()
		w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf("name: %s\nversion: %d\ninput: {type: object}\nresource: r\n"+
			"adapter: {kind: file, root: /srv, path: f%s}\n", name, version, more))})
		payload, _ := operation.ParsePayload(events.Raw(`{}`))
		if got, err := w.State.Operation(name, version).Contract.FileWrite(operation.Input{Payload: payload}); err != nil || got.Mode != want {
			t.Errorf("%s version %d has the mode %o (%v), want %o", name, version, got.Mode, err, want)
		}
	}
	wantMode("old", 1, "", 0o644)
	w.Upgrade()
	wantMode("old", 2, "", 0o644)
	wantMode("old", 3, "", 0o644)
	wantMode("new", 1, "", 0o600)
	wantMode("new", 2, ", mode: 0640", 0o640)
	wantMode("new", 3, "", 0o640)
}

func TestMiscalculatedRequestIsRefusedOrWaits(t *testing.T) {
	w := retryFixture{rehearsal.NewInFormat1(rehearsal.Price), t}
	defer func() { checkAuditAndDigest(t, w.World) }()
	w.Upgrade()
	w.mustDo(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
	price := func(amount string, version int64, queued events.Instant) aggregate.Prepare {
		c := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "t", Operation: "price", Version: version,
			Payload: events.Raw(`{"amount":` + amount + `}`), SealedContext: rehearsal.Sealed("run", events.CausalID(amount))})
		c.Admit, c.Queued = true, queued
		return c
	}
	w.mustDo(price("19.5", 0, 0))
	w.mustDo(price("20", 0, 0))
	queued := w.At
	wantRefusal(t, w.Do(price("19.99", 0, 0)), wire.Unsupported)
	wantRefusal(t, w.Do(price("19.99", 0, queued)), wire.Paused)
	wantRefusal(t, w.Do(price("19.99", 1, queued)), wire.Paused)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Price, "version: 1", "version: 2", 1))})
	wantRefusal(t, w.Do(price("19.99", 1, queued)), wire.Unsupported)
	w.mustDo(price("19.99", 0, queued))
}

// An earlier release accepted the request, and its attempt has expired unsent.
func TestMiscalculatedStepIsNotRetried(t *testing.T) {
	const allow = `permit(principal, action, resource);`
	request := rehearsal.Submit(rehearsal.Producer, "price", `{"amount":19.99}`, "run", "step")
	exact := retryFixture{rehearsal.Recorded("format1/start"), t}
	exact.Tick(time.Minute)
	exact.Upgrade()
	exact.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Price)})
	exact.mustDo(aggregate.ChangePolicy{Text: allow})
	id := exact.mustDo(request)

	old := rehearsal.NewInFormat1(rehearsal.Price)
	old.Upgrade()
	old.Do(aggregate.ChangePolicy{Text: allow})
	w := retryFixture{rehearsal.Resume(append(old.Entries, exact.Entries[len(old.Entries)])), t}
	w.Tick(time.Hour)
	w.Do(aggregate.Sweep{Limit: 10})
	wantRefusal(t, w.Do(withRetry(request)), wire.Unsupported)
	for _, replace := range []bool{false, true} {
		if d := w.Do(retryAsOperator(id, replace)); d.Refusal == nil || !strings.Contains(d.Refusal.Message, "log format 1") {
			t.Errorf("replace = %v: refusal = %v, want one that names the arithmetic", replace, d.Refusal)
		}
	}
	for _, r := range w.view(id).Verdict.Remedies {
		if r.Retry || r.Verb == wire.EffectRetry {
			t.Errorf("the verdict offers %+v, want no retry", r)
		}
	}
}
