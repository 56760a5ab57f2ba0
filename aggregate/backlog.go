package aggregate

import "github.com/effectd/effectd/events"

// maxSmallBacklog is the largest backlog that counts as small. A principal with at most this many
// unsettled effects is allowed to use the reserved capacity; see [State.BacklogReserve].
const maxSmallBacklog = 32

// updateBacklogCount updates a principal's count of unsettled effects when an effect changes.
// Either before or after may be nil.
func (s *State) updateBacklogCount(before, after *Effect) {
	wasOpen, isOpen := before.isBeforeAdmission() || before.holdsReservation(), after.isBeforeAdmission() || after.holdsReservation()
	if wasOpen == isOpen {
		return
	}
	e, change := after, int64(1)
	if wasOpen {
		e, change = before, -1
	}
	s.addBacklogCount(e.Actor(), change)
}

func (s *State) addBacklogCount(principal events.Actor, change int64) {
	key := string(principal)
	if count, _ := s.backlog.Get(key); count+change == 0 {
		s.backlog.Delete(key)
	} else {
		s.backlog.Set(key, count+change)
	}
}

// backlogReserve returns how many bytes of the `live_bytes` limit are reserved for other
// principals, and so are unavailable to the given principal's new effects. Without this reserve, a
// single producer that calls a slow service could use up the ledger's entire capacity.
func (s *State) backlogReserve(principal events.Actor) int64 {
	if count, _ := s.backlog.Get(string(principal)); count <= maxSmallBacklog || s.Format() < 3 {
		return 0
	}
	return s.head.Limits.LiveBytes / 8
}

// BacklogReserve returns how many bytes of the `live_bytes` limit are unavailable to the principal
// with the most unsettled effects, because they are reserved for other principals. It returns 0 if
// no principal has a large backlog.
func (s *State) BacklogReserve() (bytes int64) {
	s.backlog.Scan(func(principal string, _ int64) bool {
		bytes = s.backlogReserve(events.Actor(principal))
		return bytes == 0
	})
	return bytes
}
