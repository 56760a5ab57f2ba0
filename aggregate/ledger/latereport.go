package ledger

import (
	"maps"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// lateReports remembers the sends that reported their end after a sweep had marked them unknown, as happens
// after a stall or a failover. The log has no event for such a report, so without this memory an absence would
// count only once a healthy node has restarted. Forgetting an entry is safe.
type lateReports struct {
	mu      sync.Mutex
	endedAt map[events.EffectID]events.Instant
	pruneAt int // the size at which the settled effects are removed
}

// note remembers c if it is such a report. The outcome is that of c.
func (r *lateReports) note(c aggregate.Command, o *Outcome) {
	report, isReport := c.(aggregate.Report)
	if !isReport || o.Refusal != nil || report.Result.Outcome != events.OutcomeUnknown {
		return
	}
	cleanup := report.Result.Evidence.Cleanup
	hasOpenWork := cleanup != nil && !cleanup.Over
	if hasOpenWork || !awaitsEndOfSend(o.State, report.EffectID) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.endedAt == nil {
		r.endedAt = map[events.EffectID]events.Instant{}
	}
	if len(r.endedAt) >= r.pruneAt {
		maps.DeleteFunc(r.endedAt, func(id events.EffectID, _ events.Instant) bool { return !awaitsEndOfSend(o.State, id) })
		r.pruneAt = 2*len(r.endedAt) + 1
	}
	r.endedAt[report.EffectID] = o.At
}

func awaitsEndOfSend(s *aggregate.State, id events.EffectID) bool {
	if !s.InMemory(id) { // an unknown effect is never evicted
		return false
	}
	e := s.Effect(id)
	return e.State == wire.StateUnknown && !e.Unknown.SendEnded
}

// complete adds the time of a late report to the end of a reconciliation attempt. It returns any other command
// unchanged.
func (r *lateReports) complete(c aggregate.Command) aggregate.Command {
	end, isEnd := c.(aggregate.EndAttempt)
	if !isEnd {
		return c
	}
	end.SendEndedAt = r.timeOf(end.EffectID)
	return end
}

func (r *lateReports) timeOf(id events.EffectID) events.Instant {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.endedAt[id]
}

// LateReportTime returns when the send of an unknown effect reported its end, if the log does not show that.
// Otherwise it returns zero.
func (l *Ledger) LateReportTime(id events.EffectID) events.Instant { return l.lateReports.timeOf(id) }
