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

const clockError = 8 * time.Hour

func TestClockConvertsTimes(t *testing.T) {
	hour := func(h time.Duration) events.Instant { return rehearsal.Start.Add(h * time.Hour) }
	// At 2:00 ledger time was 8 hours ahead. At 22:00 the wall clock was set forward by 5 hours.
	c := aggregate.Clock{{At: hour(10), OffsetMS: 8 * 3600_000}, {At: hour(30), OffsetMS: 3 * 3600_000}}
	for ledger, wall := range map[events.Instant]events.Instant{
		0: 0, hour(1): hour(1), hour(10): hour(2), hour(29): hour(21), hour(30): hour(27), hour(99): hour(96), aggregate.Never: aggregate.Never,
	} {
		if c.WallTime(ledger) != wall || c.LedgerTime(wall) != ledger {
			t.Errorf("conversions = %s and %s, want %s and %s", c.WallTime(ledger), c.LedgerTime(wall), wall, ledger)
		}
	}
	if got := c.WallTime(hour(9)); got != hour(1) {
		t.Errorf("a time from the wrong clock = %s, want %s", got, hour(1))
	}
	if got := c[:1].PastLedgerTime(hour(9), hour(11)); got != hour(9) {
		t.Errorf("a timestamp from the wrong clock = %s, want %s", got, hour(9))
	}
}

func TestWrongClockPreventsResubmissionAndAbsence(t *testing.T) {
	w := newRetryFixture(t)
	earlier, throttled := w.lose(w.mustDo(submitCharge("earlier"))), w.addRateLimitedAttempt()
	waiting := w.mustDo(submitCharge("waiting"))
	w.mustDo(aggregate.ConfirmClock{Offset: clockError})
	w.wantResubmission(earlier, wire.ReconciliationUnsupported)
	w.wantResubmission(w.lose(w.mustDo(rehearsal.Retry(w.State.Effect(throttled), "t"))), wire.ReconciliationUnsupported)
	w.wantResubmission(w.lose(waiting), "")
	w.Tick(time.Hour)
	for id, want := range map[events.EffectID]wire.State{earlier: wire.StateUnknown, waiting: wire.StateSettled} {
		w.mustDo(w.Start(rehearsal.Operator, id, events.MethodQuery))
		if got := w.view(w.mustDo(w.End(id, events.OutcomeUnknown, true))).State; got != want {
			t.Fatalf("after not found, the effect is %s, want %s", got, want)
		}
	}
	w.mustDo(w.Start(rehearsal.Operator, earlier, events.MethodQuery))
	w.wantAdvice(w.mustDo(w.End(earlier, events.OutcomeSucceeded, false)), wire.AdviceDone)
	w.wantAuditToPass()
}

func TestWrongClockEndsRelianceOnKeysAfterGap(t *testing.T) {
	w := newRetryFixture(t)
	w.Restore(len(w.Entries))
	w.mustDo(submitCharge("before"))
	w.mustDo(aggregate.ConfirmClock{Offset: clockError})
	wantRefusal(t, w.Do(submitCharge("after")), wire.Unsupported)
}

func TestTimesFromUsersFollowTheWallClock(t *testing.T) {
	w := newRetryFixture(t)
	open := w.OpenTask(rehearsal.Operator, "older", "", usdCents(1), rehearsal.Producer)
	w.mustDo(open)
	w.mustDo(aggregate.ConfirmClock{Offset: clockError})
	w.mustDo(open) // still a repeat
	wall, want := w.At.Add(-clockError), w.At.Add(time.Minute)

	absolute, queued := submitCharge("absolute"), submitCharge("queued")
	absolute.ExpiresAt, queued.Queued, queued.Request.ExpiresInMS = wall.Add(time.Minute), wall, 60_000
	open.Request.TaskID, open.ExpiresAt = "newer", wall.Add(time.Minute)
	w.mustDo(open)
	w.mustDo(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "older", ExpiresAt: open.ExpiresAt.String()}))
	got := map[string]events.Instant{"an opened task": w.State.Task("main", "newer").ExpiresAt, "an amended task": w.State.Task("main", "older").ExpiresAt,
		"a request": w.view(w.mustDo(absolute)).ExpiresAt, "a queued request": w.view(w.mustDo(queued)).ExpiresAt}
	users := rehearsal.Users()
	for i := range users {
		users[i].ExpiresAt = wall.Add(time.Minute)
	}
	w.mustDo(aggregate.ChangeAccess{Users: users})
	got["a user's effect"] = w.view(w.mustDo(submitCharge("user"))).ExpiresAt
	for what, at := range got {
		if at != want {
			t.Errorf("%s expires at %s in ledger time, want %s", what, at, want)
		}
	}
	digest := events.DigestOf("token")
	producer, _ := w.State.User(rehearsal.Producer.Actor())
	w.mustDo(aggregate.AddToken{UserID: producer.Identity(),
		Token: events.Token{ID: events.TokenID(digest), SHA256: digest, User: rehearsal.Producer.Actor(), ExpiresAt: wall.Add(time.Second)}})
	for at, isValid := range map[events.Instant]bool{w.At: true, w.At.Add(time.Second): false} {
		if _, refusal := w.State.Bearer(digest, at); (refusal == nil) != isValid {
			t.Errorf("refusal of the token at %s = %v, want valid = %v", at, refusal, isValid)
		}
	}
	w.wantAuditToPass()
}

func TestCalendarWindowFollowsTheWallClock(t *testing.T) {
	w := newTaskFixture(t)
	w.setLimits("t", events.TaskLimit{Unit: "usd_cents", Max: 10, Window: events.WindowHour})
	w.At = events.InstantOf(w.At.Time().Truncate(time.Hour)).Add(50 * time.Minute)
	mustSucceed(t, w.Do(aggregate.ConfirmClock{Offset: 30 * time.Minute}))
	w.pay("t", 10)
	w.Tick(39 * time.Minute)
	w.checkLimitUsage("t", 10, 0)
	w.Tick(time.Minute)
	w.pay("t", 10)
}

// newNoonFixture returns a ledger at 12:00 whose task may spend 10 cents in the window.
func newNoonFixture(t *testing.T, format int, window events.Window) *taskFixture {
	w := newTaskFixture(t)
	w.World = rehearsal.Reenact(t, format)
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
					w.Upgrade()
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
	w := newNoonFixture(t, events.NewestLogFormat, "day")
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
	w := newNoonFixture(t, events.NewestLogFormat, "day")
	mustSucceed(t, w.Do(aggregate.ConfirmClock{Offset: time.Hour}))
	id := mustSucceed(t, w.submit(rehearsal.Producer, "limited", "a", 5)).EffectID
	lower := []events.TaskLimit{{Unit: "usd_cents", Max: 1, Window: "day"}}
	mustSucceed(t, w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "limited", Limits: &lower})))
	if !w.Do(w.Claim(id)).Claimed {
		t.Error("the effect was stopped, want it claimed")
	}
}

func TestUsageFromWrongClockEndsWithTheTrueDay(t *testing.T) {
	w := newNoonFixture(t, events.NewestLogFormat, "day")
	w.pay("limited", 7)
	w.Tick((24 + 100) * time.Hour)
	w.pay("limited", 2)
	mustSucceed(t, w.Do(aggregate.ConfirmClock{Offset: 100 * time.Hour}))
	w.checkLimitUsage("limited", 2, 0)
	w.Tick(12 * time.Hour)
	w.pay("limited", 10)
}

func TestUsageOutlastsClockThatWasBehind(t *testing.T) {
	w := newNoonFixture(t, events.NewestLogFormat, "day")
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
