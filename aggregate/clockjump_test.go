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

// newNoonFixture returns a ledger at 12:00 whose task may spend 10 cents in the window.
func newNoonFixture(t *testing.T, format int, window events.Window) *taskFixture {
	w := newTaskFixture(t)
	w.World = rehearsal.NewInFormat(format)
	w.At = events.InstantOf(w.At.Time().Truncate(24 * time.Hour)).Add(36 * time.Hour)
	open := w.OpenTask(rehearsal.Operator, "limited", "", usdCents(1000), rehearsal.Producer)
	open.ExpiresAt = w.At.Add(20 * 24 * time.Hour)
	open.Request.Limits = []events.TaskLimit{{Unit: "usd_cents", Max: 10, Window: window}}
	mustSucceed(t, w.Do(open))
	return w
}

func TestUsageOutlastsClockThatWasAhead(t *testing.T) {
	for window, lasts := range map[events.Window]time.Duration{"day": 12 * time.Hour, "hour": time.Hour, "10h": 10 * time.Hour} {
		for _, jump := range []time.Duration{20 * time.Minute, 9 * time.Hour, 100 * time.Hour} {
			for _, format := range []int{4, 5, events.NewestLogFormat} {
				t.Run(fmt.Sprint(window, "/", jump, "/", format), func(t *testing.T) {
					w := newNoonFixture(t, format, window)
					w.pay("limited", 1)
					if format < 5 {
						retryFixture{w.World, t}.upgrade()
					}
					corrected := w.claimAndReport(w.submit(rehearsal.Producer, "limited", "a", 3), events.OutcomeSucceeded, nil)
					late := mustSucceed(t, w.Do(w.Claim(w.submit(rehearsal.Producer, "limited", "a", 2).EffectID))).EffectID
					for i := range time.Duration(2) {
						w.Tick(jump)
						w.pay("limited", 2)
						mustSucceed(t, w.Do(aggregate.ConfirmClock{Offset: (i + 1) * jump}))
					}
					mustSucceed(t, w.Do(w.Report(late, events.OutcomeSucceeded, nil)))
					w.Tick(lasts - time.Second)
					wantRefusal(t, w.submit(rehearsal.Producer, "limited", "a", 1), wire.LimitExceeded)
					mustSucceed(t, w.Do(w.Correct(rehearsal.Operator, corrected, usdCents(1), false)))
					w.checkLimitUsage("limited", 8, 0)
					w.Tick(24 * time.Hour)
					w.pay("limited", 10)
				})
			}
		}
	}
}

func TestConfirmedClockStopsEffectOverLimit(t *testing.T) {
	w := newNoonFixture(t, 5, "day")
	w.pay("limited", 7)
	w.Tick(100 * time.Hour)
	excess := mustSucceed(t, w.submit(rehearsal.Producer, "limited", "a", 5)).EffectID
	fits := mustSucceed(t, w.submit(rehearsal.Producer, "limited", "a", 3)).EffectID
	mustSucceed(t, w.Do(aggregate.ConfirmClock{Offset: 100 * time.Hour}))
	if w.Do(w.Claim(excess)).Claimed {
		t.Fatal("an effect was claimed with 15 of 10 used, want it stopped")
	}
	if x := (retryFixture{w.World, t}).view(excess); x.Reason != events.ReasonLimitExceeded || x.Advice != wire.AdviceRetry {
		t.Errorf("reason = %q, advice = %q, want limit_exceeded and retry", x.Reason, x.Advice)
	}
	if !w.Do(w.Claim(fits)).Claimed {
		t.Error("an effect was stopped with 10 of 10 used, want it claimed")
	}
	w.checkLimitUsage("limited", 10, 3)
}

func TestLoweredLimitDoesNotStopEffectAdmittedByConfirmedClock(t *testing.T) {
	w := newNoonFixture(t, 5, "day")
	mustSucceed(t, w.Do(aggregate.ConfirmClock{Offset: time.Hour}))
	id := mustSucceed(t, w.submit(rehearsal.Producer, "limited", "a", 5)).EffectID
	lower := []events.TaskLimit{{Unit: "usd_cents", Max: 1, Window: "day"}}
	mustSucceed(t, w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "limited", Limits: &lower})))
	if !w.Do(w.Claim(id)).Claimed {
		t.Error("the effect was stopped, want it claimed")
	}
}

func TestUsageFromWrongClockEndsWithTheTrueDay(t *testing.T) {
	w := newNoonFixture(t, 5, "day")
	w.pay("limited", 7)
	w.Tick((24 + 100) * time.Hour)
	w.pay("limited", 2)
	mustSucceed(t, w.Do(aggregate.ConfirmClock{Offset: 100 * time.Hour}))
	w.checkLimitUsage("limited", 2, 0)
	w.Tick(12 * time.Hour)
	w.pay("limited", 10)
}

func TestUsageOutlastsClockThatWasBehind(t *testing.T) {
	w := newNoonFixture(t, 5, "day")
	w.pay("limited", 10)
	w.Tick(13 * time.Hour)
	mustSucceed(t, w.Do(aggregate.ConfirmClock{}))
	w.Tick(23*time.Hour - time.Second)
	w.checkLimitUsage("limited", 10, 0)
	w.Tick(time.Second)
	w.pay("limited", 10)
}

func (w *billFixture) payBill() {
	w.mustDo(w.Report(w.submitAndClaim(billRefusesDuplicates), events.OutcomeSucceeded, nil))
}

func TestKeyOutlastsWrongClock(t *testing.T) {
	for kind, take := range map[string]func(*billFixture){"paid": (*billFixture).payBill, "already sent": func(w *billFixture) { w.mustDo(sentAccount) }} {
		for name, c := range map[string]struct{ before, after, offset time.Duration }{
			"short jump":            {after: time.Minute, offset: time.Minute},
			"jump past the end":     {after: time.Hour, offset: time.Hour},
			"taken during the jump": {before: time.Hour, offset: time.Hour},
			"set forward":           {after: time.Hour},
		} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				w := newBillFixture(t)
				w.govern(billRefusesDuplicates)
				w.Tick(c.before)
				take(w)
				w.Tick(c.after)
				w.mustDo(aggregate.ConfirmClock{Offset: c.offset})
				w.Tick(rehearsal.BillWithin - time.Second)
				if !w.isKeyHeld() {
					t.Error("the key is free a second before its true end, want it held")
				}
				w.Tick(time.Second)
				w.payBill()
				w.wantAuditToPass()
			})
		}
		t.Run(kind+"/duplicate admitted during the jump", func(t *testing.T) {
			w := newBillFixture(t)
			w.govern(billRefusesDuplicates)
			take(w)
			w.Tick(time.Hour)
			w.mustDo(w.Report(w.submitAndClaim(billRefusesDuplicates), events.OutcomeNoEffect, nil))
			id := w.mustDo(w.billCommand(rehearsal.Producer, 0, 5))
			w.mustDo(aggregate.ConfirmClock{Offset: time.Hour})
			if isClaimed, isHeld := w.Do(w.Claim(id)).Claimed, w.isKeyHeld(); isClaimed || !isHeld {
				t.Errorf("claimed = %v, key held = %v, want false and true", isClaimed, isHeld)
			}
			w.wantAuditToPass()
		})
	}
}
