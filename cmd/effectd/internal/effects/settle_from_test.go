package effects

import (
	"testing"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/match"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestListSettlesNoAbsenceWhileAResubmissionCanAct(t *testing.T) {
	const deadline = 1000
	x := wire.Effect{State: wire.StateUnknown, Attempts: []wire.Attempt{{Method: events.MethodResubmitSameKey, Deadline: deadline}}}
	var review match.Review
	review.Position, _ = events.ParsePosition("12.1")
	for _, c := range []struct {
		outcome     events.Outcome
		now         events.Instant
		wantSkipped bool
	}{
		{events.OutcomeNoEffect, deadline - 1, true}, {events.OutcomeFailed, deadline - 1, true},
		{events.OutcomeSucceeded, deadline - 1, false}, {events.OutcomeNoEffect, deadline, false},
	} {
		if refusal := checkRow(&x, review, c.outcome, words.Forecast{}, c.now); (refusal != nil) != c.wantSkipped {
			t.Errorf("%s at %d: refusal = %v, want skipped = %v", c.outcome, c.now, refusal, c.wantSkipped)
		}
	}
}
