package monitor_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestFailedSendsAreDoubtedOnlyIfUnknown(t *testing.T) {
	for unknown, want := range map[int]string{
		0: ") ended with an error; the latest failure: the service responded with 429",
		1: ") ended with an error, and the outcome of 1 effect is unknown; ",
		6: ") did not receive a usable response, which alone does not prove that nothing happened; ",
	} {
		w := newMonitoredLedger(t)
		w.send("earlier", events.OutcomeUnknown, 502)
		w.send("paid", events.OutcomeSucceeded, 200)
		for i := range 6 {
			outcome := events.OutcomeNoEffect
			if i < unknown {
				outcome = events.OutcomeUnknown
			}
			w.send(events.CausalID(fmt.Sprint(i)), outcome, 429)
		}
		if got := findingsOf(*w.view(), rehearsal.Operator); !strings.Contains(got, want) {
			t.Errorf("findings with %d unknown effects = %q, want %q", unknown, got, want)
		}
	}
}
