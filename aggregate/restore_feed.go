package aggregate

import "github.com/effectd/effectd/events"

// skipFeedNumbers renumbers the feed while the event that records a gap is applied. The missing history
// has used numbers that the log does not know, but a ledger writes far fewer than one event in a
// microsecond. The event's number is therefore its time in microseconds, or a higher one if that would
// give an earlier event a number that the log has used.
//
// Replay: Apply reaches this function, and an edit changes the numbers of existing feeds.
func (s *State) skipFeedNumbers(at events.Instant) {
	if s.Format() < formatWithNewFeedNumbers {
		return
	}
	h := &s.head
	lastUsed := h.FeedOffset + h.Events - 1
	h.FeedOffset = max(uint64(max(at.Time().UnixMicro(), 0)), lastUsed+h.Events) - h.Events
}
