package scheduler

import "time"

// A PastSend is a send whose result is in the log. Its ticket needs only the operation, the route,
// the tenant, the task, the resource and IsTest.
type PastSend struct {
	Ticket Ticket
	Result Result
	At     time.Time // of the result
}

// Restore replaces what the scheduler knows about the failures of resources and tasks by what
// follows from past sends, and makes each hold due for a test (invariant D24). It returns the number
// of holds.
//
// `recent` has all sends since some point, and `earlier` some of the failures before that. Both are
// in the order of their results.
func (sch *Scheduler) Restore(earlier, recent []PastSend) (holds int) {
	sch.mu.Lock()
	defer sch.mu.Unlock()
	sch.eachHealth(func(_ *service, _ scope, h *health) { h.failed, h.ownHold = nil, ownHold{} })
	var last PastSend
	for _, last = range earlier {
		s, p := sch.replay(last)
		// Without an answer since, these failures would have held the version.
		if !p.Hold.IsInForce && (last.Result.IsChildTask || sch.queueOf(last.Ticket.Operation).hasSeveralTasks) {
			s.answered = laterOf(s.answered, after(last.Result.Claim))
		}
	}
	for _, send := range recent {
		sch.replay(send)
	}
	now := sch.cfg.Now()
	sch.eachHealth(func(s *service, key scope, h *health) {
		switch {
		case s.holds(key):
			holds++
			h.testAt = now
			delete(s.unanswered, key)
		case !h.hasFailedEnough() && !h.failedAt.After(last.At): // it has probably been answered since
			h.failed, h.failedAt = nil, time.Time{}
		}
	})
	for _, q := range sch.queues {
		for _, n := range q.lanes {
			n.reviewAll()
		}
	}
	return holds
}

func (sch *Scheduler) replay(send PastSend) (*service, Pacing) {
	ticket := &send.Ticket
	q, p := sch.queueOf(ticket.Operation), sch.cfg.PacingOf(ticket.Operation, ticket.Route.Version)
	s := q.serviceOf(p.ServiceID)
	q.noteTask(ticket)
	if !send.Result.HasFailed() || !send.Result.Claim.Less(q.holdsResumed) {
		q.applyResult(s, ticket, send.Result, p.HoldAfter, send.At)
	}
	return s, p
}

func (sch *Scheduler) eachHealth(f func(*service, scope, *health)) {
	for _, q := range sch.queues {
		for _, s := range q.services {
			for key, h := range s.health.records {
				f(s, key, h)
			}
		}
	}
}
