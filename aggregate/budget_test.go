package aggregate_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// billFor requests a bill, which needs an approval above 100 cents.
func billFor(account string, step events.CausalID, cents int) aggregate.Prepare {
	return rehearsal.Submit(rehearsal.Producer, "bill", fmt.Sprintf(`{"account":%q,"amount":%d}`, account, cents), "run", step)
}

func (w *billFixture) limitTask(limits ...events.TaskLimit) {
	w.mustDo(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &limits}))
}

// fillQuota adds an effect that awaits approval, and lowers the quota to one.
func (w *billFixture) fillQuota() {
	w.mustDo(billFor("filler", "filler", 101))
	limits := w.State.Head().Limits
	limits.PreparedPerPrincipal = 1
	w.mustDo(aggregate.ChangeLimits{Limits: limits})
}

// Invariant A37.
func TestFullQuotaRefusesOnlyWorkThatWouldWait(t *testing.T) {
	type limits = []events.TaskLimit
	ofTask := events.TaskLimit{Unit: "usd_cents", Max: 10, Window: "60s"}
	ofResource := ofTask
	ofResource.Per = events.PerResource
	soft := ofResource
	soft.Over = events.OverApproval
	for name, c := range map[string]struct {
		limits         limits
		cents          int
		isOnlyPrepared bool
		want           wire.Code
	}{
		"admitted at once":            {limits: limits{ofResource}, cents: 10},
		"only prepared":               {cents: 10, isOnlyPrepared: true, want: wire.QuotaExceeded},
		"needs approval":              {cents: 101, want: wire.QuotaExceeded},
		"over the task's limit":       {limits: limits{ofTask}, cents: 11, want: wire.QuotaExceeded},
		"over a soft limit":           {limits: limits{soft}, cents: 11, want: wire.QuotaExceeded},
		"over the resource's limit":   {limits: limits{ofResource}, cents: 11, want: wire.LimitExceeded},
		"over both limits":            {limits: limits{ofTask, ofResource}, cents: 11, want: wire.LimitExceeded},
		"over it, and needs approval": {limits: limits{ofResource}, cents: 101, want: wire.LimitExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			w := newKeepTryingFixture(t)
			w.fillQuota()
			w.limitTask(c.limits...)
			request := billFor("a", "new", c.cents)
			request.Admit = !c.isOnlyPrepared
			if c.want == "" {
				w.mustDo(w.claimWithOwnSecret(w.mustDo(request)))
				return
			}
			d := w.Do(request)
			if wantRefusal(t, d, c.want); len(d.Events) > 0 || d.EffectID != "" {
				t.Errorf("%d events and effect %q, want neither", len(d.Events), d.EffectID)
			}
		})
	}
}

// Invariant A37.
func TestFullQuotaLetsStepsContinue(t *testing.T) {
	t.Run("retries", func(t *testing.T) {
		w := newKeepTryingFixture(t)
		first := w.mustDo(invoiceRequest(9, ""))
		w.Tick(time.Second) // the filler expires later
		w.fillQuota()
		second := w.throttle(first)
		if second == "" {
			t.Fatal("no attempt after a 429, want the ledger's retry")
		}
		w.mustDo(retryByOperator(w.expire(second)))
		wantRefusal(t, w.Do(billFor("a", "new", 101)), wire.QuotaExceeded)
	})
	t.Run("a counted effect, above the quota", func(t *testing.T) {
		w := newInvoiceFixture(t, billHasNoKey)
		first := w.mustDo(invoiceRequest(900, ""))
		w.fillQuota()
		second := w.mustDo(invoiceRequest(600, first))
		w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Bill(billHasNoKey + rehearsal.BillKinds)})
		w.mustDo(reissue(second))
	})
	t.Run("an admitted effect", func(t *testing.T) {
		w := newKeepTryingFixture(t)
		first := w.mustDo(invoiceRequest(9, ""))
		w.fillQuota()
		second := w.mustDo(invoiceRequest(6, first))
		w.wantStop(invoiceRequest(600, second), wire.QuotaExceeded, "")
		third := w.mustDo(invoiceRequest(7, second))
		w.limitTask(events.TaskLimit{Unit: "usd_cents", Max: 10, Window: "60s"})
		w.wantStop(invoiceRequest(11, third), wire.LimitExceeded, "")
	})
	t.Run("a request that ends at once", func(t *testing.T) {
		w := newInvoiceFixture(t, 1)
		w.fillQuota()
		w.mustDo(billFor("a", "first", 9))
		wantRefusal(t, w.Do(billFor("a", "second", 9)), wire.DuplicateEffect)
	})
}

// The intake denies only a request whose refusal has a shortfall.
func TestFullQuotaNamesTheShortfallOnlyOfQueuedNewWork(t *testing.T) {
	w := newKeepTryingFixture(t)
	w.mustDo(w.OpenTask(rehearsal.Operator, "child", "t", events.Amounts{"usd_cents": 500}, rehearsal.Producer))
	inChild := func(c aggregate.Prepare, queued events.Instant) aggregate.Prepare {
		r := c.Request
		r.TaskID = "child"
		moved := rehearsal.PrepareAs(c.Caller, r)
		moved.Admit, moved.Replaces, moved.Queued = true, c.Replaces, queued
		return moved
	}
	first := w.mustDo(inChild(invoiceRequest(9, ""), w.At))
	w.fillQuota()
	for _, c := range []struct {
		name    string
		request aggregate.Prepare
		want    bool
	}{
		{"a queued request", inChild(billFor("a", "new", 600), w.At), true},
		{"a request that the budget covers", inChild(billFor("a", "new", 500), w.At), false},
		{"a direct request", inChild(billFor("a", "new", 600), 0), false},
		{"a queued correction", inChild(invoiceRequest(600, first), w.At), false},
	} {
		d := w.Do(c.request)
		if wantRefusal(t, d, wire.QuotaExceeded); (d.Refusal.Shortfall != nil) != c.want {
			t.Errorf("%s: shortfall = %+v, want one: %v", c.name, d.Refusal.Shortfall, c.want)
		}
	}
}

func TestBacklogLeavesCapacityForOtherPrincipals(t *testing.T) {
	limits := rehearsal.Limits
	limits.LiveBytes, limits.EffectRecords = 2<<20, 1000
	w := rehearsal.NewLimited(limits)
	mustSucceed(t, w.Do(w.OpenTask(rehearsal.Operator, "shared", "", events.Amounts{"effects": 1000}, rehearsal.Producer, rehearsal.Other)))
	submit := func(step int, byOther bool) *wire.Error {
		c := prepareNote(fmt.Sprint(step), 0)
		c.Admit, c.Request.TaskID = true, "shared"
		if byOther {
			c.Caller, c.Request.SealedContext = rehearsal.Other, rehearsal.Sealed("other", "1")
		}
		return w.Do(c).Refusal
	}
	step := 0
	for submit(step, false) == nil {
		step++
	}
	if refusal := submit(step, false); step <= 32 || refusal.Code != wire.CapacityExhausted {
		t.Fatalf("effect %d was refused with %v", step, refusal)
	}
	if got := w.State.BacklogReserve(); got != limits.LiveBytes/8 {
		t.Errorf("the reserve is %d bytes", got)
	}
	if refusal := submit(0, true); refusal != nil {
		t.Errorf("the other principal was refused: %v", refusal)
	}
}
