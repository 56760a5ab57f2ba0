package aggregate

import (
	"time"

	"github.com/effectd/effectd/events"
)

// Polling is the schedule on which the ledger polls an accepted job whose contract sets
// reconcile.auto_for. An effect with a polling schedule stays in memory and is not collected.
//
// Most polls are not logged, so Next is only the earliest time at which another one may be.
type Polling struct {
	Next  events.Instant `json:"next"`
	Until events.Instant `json:"until"`
	Polls int            `json:"polls,omitzero"` // number of polls logged so far
}

// maxPollDelay is the longest time between two polls.
const maxPollDelay = time.Hour

// PollDelay returns the delay between poll n and poll n+1. PollDelay(0) is the delay between the
// job's acceptance and the first poll.
func PollDelay(n int) time.Duration { return min(time.Second<<min(n, 12), maxPollDelay) }

// newPollingSchedule returns the initial polling schedule for an effect that was settled at the
// given time, or nil if the effect does not need to be polled.
func (s *State) newPollingSchedule(e *Effect, at events.Instant) *Polling {
	if !e.Accepted() {
		return nil
	}
	op := s.contract(&e.Prepared.Binding)
	if op == nil || op.Contract.Reconcile == nil || op.Contract.Reconcile.AutoFor <= 0 {
		return nil
	}
	until := at.Add(op.Contract.Reconcile.AutoFor)
	return &Polling{Next: min(at.Add(PollDelay(0)), until), Until: until}
}

// advance returns the schedule that remains after a poll has started at the given time, or nil if
// that poll is the last one. The last poll is the first one that starts at or after `Until`, so a
// node that was down at the deadline still polls one more time.
func (p *Polling) advance(at events.Instant) *Polling {
	if p == nil || at >= p.Until {
		return nil
	}
	return &Polling{Next: min(at.Add(PollDelay(p.Polls+1)), p.Until), Until: p.Until, Polls: p.Polls + 1}
}

// After returns the time of the poll that follows one at the given time, for a job that is polled
// for the given total time. The delay follows from the job's age, so it needs no count of polls.
func (p *Polling) After(at events.Instant, total time.Duration) events.Instant {
	age := total - p.Until.Sub(at)
	return min(at.Add(min(age+PollDelay(0), maxPollDelay)), p.Until)
}

// ChangesPollAnswer reports whether a poll of e must be logged, because it is the first that the service
// has left unanswered, or the first that it has answered again.
func (s *State) ChangesPollAnswer(e *Effect, isUnanswered bool) bool {
	return s.Format() >= 7 && e.Accepted() && isUnanswered != (e.UnansweredSince != 0)
}

// trackPollAnswer updates [Effect.UnansweredSince] with the end of the attempt a. Any answered query
// clears it, but only a poll sets it, because an operator's query can fail from a short deadline.
func (s *State) trackPollAnswer(e *Effect, a *Attempt, d events.ReconcileEnded, at events.Instant) {
	isInterrupted := d.Evidence != nil && d.Evidence.Source == "ledger"
	switch {
	case a == nil, d.Result == events.AttemptSuperseded, isInterrupted: // no information about the service
	case !s.ChangesPollAnswer(e, d.Unanswered):
	case !d.Unanswered:
		e.UnansweredSince = 0
	case a.isPoll():
		e.UnansweredSince = at
	}
}

// isPoll reports whether the attempt is an automatic query for the result of an accepted job.
func (a Attempt) isPoll() bool { return a.Completing && a.AuthorizedBy == events.SystemActor }
