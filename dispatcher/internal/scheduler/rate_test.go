package scheduler

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events"
)

// Effects that were slow to start queue up for their claims, and one of them can end before its claim.
func TestUnsentEffectFreesOnlyTheLatestTurn(t *testing.T) {
	const interval = 5 * time.Second
	for name, settings := range map[string]Settings{
		"operation": {IsPaced: true, Interval: interval},
		"resource":  {IsPaced: true, PerResource: ResourceLimits{IsSet: true, Interval: interval}},
	} {
		for unsent, turnsAhead := range []time.Duration{2, 1} {
			now, started := time.Now(), []Ticket{}
			sch := New(Config{Now: func() time.Time { return now }, Start: func(t Ticket) { started = append(started, t) },
				PacingOf: func(events.OperationName, int64) Pacing { return Pacing{Settings: settings} }})
			for _, id := range []events.EffectID{"1", "2", "3"} {
				sch.Add(Ticket{ID: id, Operation: "o", Resource: "r", Slots: 3})
				now = now.Add(2 * interval)
			}
			sch.Reserve(started[0], StageClaim)
			sch.Reserve(started[1], StageClaim)
			sch.Remove(started[unsent], false)
			if got := sch.Reserve(started[2], StageClaim).Round(time.Second); got != turnsAhead*interval {
				t.Errorf("%s: after effect %d has ended, the third waits for %v, want %v", name, unsent+1, got, turnsAhead*interval)
			}
			sch.Stop()
		}
	}
}

// Otherwise, the next request would lose its turn at the departure, and wait for a whole interval after its claim.
func TestLateDepartureMovesTheNextTurn(t *testing.T) {
	const interval, lateness = time.Minute, time.Second
	r, now := rateLimiter{slack: rateSlack}, time.Now()
	r.reserve(StageClaim, now, interval)
	r.reserve(StageSend, now, interval)
	now = now.Add(lateness)
	r.depart(now, interval)

	now = now.Add(r.reserve(StageClaim, now, interval))
	delay := r.reserve(StageSend, now, interval)
	if delay > rateSlack || !r.canDepart(now.Add(delay), interval) {
		t.Errorf("the next request waits for %v after its claim, want it to leave within %v", delay, rateSlack)
	}
}
