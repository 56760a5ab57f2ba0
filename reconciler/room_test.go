package reconciler

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestQueryThatAloneCanLeadToARetryWaitsForRoom(t *testing.T) {
	for name, c := range map[string]struct {
		answer  operation.Response
		queries int
	}{"after an absence": {absent, 1}, "the last": {respond(503, ""), aggregate.MaxAutoAttempts - 1}} {
		t.Run(name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				s := newLostRequest(t)
				s.timeOut()
				s.pages, s.world.IsFull = []operation.Response{c.answer}, true
				s.lead(time.Hour)
				s.wantAttempts(1, wire.StateUnknown)
				if len(s.queried) != c.queries {
					t.Errorf("%d queries without room, want %d", len(s.queried), c.queries)
				}
				s.pages, s.world.IsFull = []operation.Response{absent}, false
				s.lead(2 * time.Second)
				s.wantAttempts(2, wire.StateAdmitted)
			})
		})
	}
}

func TestQueryNeedsNoRoomUnlessTheLedgerWouldRetry(t *testing.T) {
	for name, c := range map[string]struct {
		contract string
		answer   operation.Response
	}{
		"a payment":           {storyContract, paid},
		"without keep_trying": {strings.Replace(storyContract, "keep_trying: true\n", "", 1), absent},
	} {
		t.Run(name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				s := newStoryOf(t, c.contract+lostRequestSettings)
				s.timeOut()
				s.pages, s.world.IsFull = []operation.Response{respond(503, ""), c.answer}, true
				s.lead(5 * time.Minute)
				s.wantAttempts(1, wire.StateSettled)
			})
		})
	}
}

func TestOperatorsQueryWithoutRoomUsesNoAttempt(t *testing.T) {
	s := newLostRequest(t)
	s.world.IsFull = true
	wantInconclusive(t, s.loseRequest(), "disk_reserve", true)
}
