package audit_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// Versions 0.2.0 and 0.3.0 could start a task's lifetime shortly after the timestamp of its entry.
// The audit accepts that only in the formats that they wrote.
func TestTaskLifetimeIsCheckedByTheRulesOfItsFormat(t *testing.T) {
	for _, c := range []struct {
		format int
		excess time.Duration
		valid  bool
	}{
		{2, 500 * time.Millisecond, true}, {2, 2 * time.Minute, false},
		{3, 500 * time.Millisecond, true}, {3, 2 * time.Minute, false},
		{4, 0, true}, {4, time.Nanosecond, false},
	} {
		d := newTamperedLogFromStory(&sampleLog{World: rehearsal.Recorded(fmt.Sprintf("format%d/start", c.format))})
		at := editEvent(d, "", func(ev *events.Event, opened *events.TaskOpened) {
			opened.ExpiresInMS, opened.ExpiresAt = time.Hour.Milliseconds(), ev.Time.Add(time.Hour+c.excess)
		})
		switch first := runAudit(d.rebuildHashChain()).First; {
		case c.valid && first != nil:
			t.Errorf("format %d, %s late: finding %+v, want none", c.format, c.excess, *first)
		case !c.valid && (first == nil || first.Position != at):
			t.Errorf("format %d, %s late: finding %+v, want one at %s", c.format, c.excess, first, at)
		}
	}
}
