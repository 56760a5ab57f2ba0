package aggregate_test

import (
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
