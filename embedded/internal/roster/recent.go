package roster

import "time"

// recentIDs is a set that forgets its members in two generations, so that it is never scanned. The
// zero value is empty.
type recentIDs struct {
	newer, older map[ID]struct{}
	since        time.Time // when the newer generation began
}

func (s *recentIDs) add(id ID) {
	if s.newer == nil {
		s.newer = map[ID]struct{}{}
	}
	s.newer[id] = struct{}{}
}

func (s *recentIDs) has(id ID) bool {
	_, isNewer := s.newer[id]
	_, isOlder := s.older[id]
	return isNewer || isOlder
}

// expire forgets the members that were added one to two lifetimes ago.
func (s *recentIDs) expire(now time.Time, lifetime time.Duration) {
	if now.Sub(s.since) > lifetime {
		s.newer, s.older, s.since = nil, s.newer, now
	}
}
