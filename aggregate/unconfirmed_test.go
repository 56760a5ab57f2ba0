package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// When an outage ends, the log may store a result that the dispatcher has already written to its
// spool. In that case, the effect is marked as spooled. It is not marked if the spool merely
// contains a copy of the result that a crash left behind.
func TestResultStoredAfterOutageIsMarkedSpooled(t *testing.T) {
	for _, crashed := range []bool{false, true} {
		w := rehearsal.New()
		id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
		mustSucceed(t, w.Do(w.Claim(id)))
		report := w.Report(id, events.OutcomeSucceeded, nil)
		mustSucceed(t, w.Do(report))
		w.Tick(25 * time.Second)
		if crashed {
			mustSucceed(t, w.Restart())
		}
		report.AuditIncomplete = true
		mustSucceed(t, w.Do(report))
		if marked := w.State.Effect(id).AuditIncomplete(); marked == crashed {
			t.Errorf("crashed: %v, marked: %v", crashed, marked)
		}
	}
}
