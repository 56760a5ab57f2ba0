package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// recordPlace applies an event that confirms the ledger's place, and returns the feed's first and last number.
func recordPlace(s *aggregate.State, at events.Instant, isGap bool) (first, last uint64) {
	data := events.LedgerRecovered{From: "place", HistoryMissing: isGap, Confirmed: &events.PlaceConfirmed{}}
	s.Apply(&events.Stored{Entry: events.Entry{Seq: s.Seq() + 1, Time: at, Events: []events.Event{{Time: at, Data: data}}}, Sizes: []int{1}})
	return s.Head().FeedOffset + 1, s.Head().FeedOffset + s.Head().Events
}

func TestGapGivesTheFeedUnusedNumbers(t *testing.T) {
	s := rehearsal.New().State
	at := s.Head().Time.Add(time.Hour + 999*time.Nanosecond)
	if first, _ := recordPlace(s, at, false); first != 1 {
		t.Errorf("first number after a move = %d, want 1", first)
	}
	_, last := recordPlace(s, at, true)
	if want := uint64(at.Time().UnixMicro()); last != want {
		t.Errorf("number of the gap = %d, want its time, %d", last, want)
	}
	for range 3 { // ledger time does not advance while the clock is behind
		first, next := recordPlace(s, at, true)
		if first != last+1 {
			t.Errorf("first number after a gap at the same time = %d, want %d", first, last+1)
		}
		last = next
	}
	at = at.Add(time.Second)
	if _, last := recordPlace(s, at, true); last != uint64(at.Time().UnixMicro()) {
		t.Errorf("number of a later gap = %d, want its time, %d", last, at.Time().UnixMicro())
	}
}

func TestGapInFormat8KeepsTheFeedsNumbers(t *testing.T) {
	s := rehearsal.NewIn(8).State
	if first, _ := recordPlace(s, s.Head().Time.Add(time.Hour), true); first != 1 {
		t.Errorf("first number = %d, want 1", first)
	}
}
