package aggregate

import "github.com/effectd/effectd/events"

// DroppedSteps is a total of one tenant's dropped steps.
type DroppedSteps struct {
	Tenant      events.Tenant
	Count       int64
	Requested   events.Amounts // the sum of the maximum costs, which stops at [events.MaxAmount]
	ByOperation map[events.OperationName]int64
	Latest      DropMark
	// HasOthers is set if the tenant has further dropped steps, which the reader may not see or which
	// were too many to check against the policy one by one.
	HasOthers bool
}

// EachLapsedDropped calls f for every step that is dropped at the given time because its effect has
// expired before admission, although the log has not recorded that yet.
func (s *State) EachLapsedDropped(at events.Instant, f func(*NotDone)) {
	s.due.Scan(func(key string, id events.EffectID) bool { // only admitted effects can be evicted
		if dueKeyTime(key) > at {
			return false
		}
		if e := s.Effect(id); e.isBeforeAdmission() {
			if n := s.ifStillWanted(s.notDoneOf(e, at)); n != nil && n.IsDropped(at) {
				f(n)
			}
		}
		return true
	})
}

// Add adds a step to the total.
func (d *DroppedSteps) Add(n *NotDone) {
	if d.Count == 0 {
		d.Requested, d.ByOperation = events.Amounts{}, map[events.OperationName]int64{}
	}
	d.Count++
	d.ByOperation[n.Operation]++
	for u, amount := range n.Requested {
		d.Requested[u] = min(d.Requested[u]+amount, events.MaxAmount)
	}
	d.Latest = d.Latest.Max(DropMark{n.DroppedAt, n.Since})
}

// A DropMark holds the latest times among some dropped steps. A step that is dropped afterwards has
// either waited for a retry until a later time, or ended in a later entry, so it advances one of them.
type DropMark struct{ DroppedAt, Since events.Instant }

// Max returns the mark of the steps of both marks.
func (m DropMark) Max(o DropMark) DropMark {
	return DropMark{max(m.DroppedAt, o.DroppedAt), max(m.Since, o.Since)}
}
