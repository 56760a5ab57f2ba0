package monitor

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestRevokingIsNotSuggestedForDroppedCalls(t *testing.T) {
	w := rehearsal.New()
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract("{name: job, version: 1, adapter: {kind: caller}}")})
	for name, want := range map[events.OperationName]bool{"job": false, "bill": true} {
		text := (&View{State: w.State}).describeDropped(aggregate.DroppedSteps{Count: 1, ByOperation: map[events.OperationName]int64{name: 1}})
		if strings.Contains(text, "revoke") != want {
			t.Errorf("%s: finding = %q, want a mention of revoke = %v", name, text, want)
		}
	}
}
