package aggregate_test

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestUpgradeKeepsTheDefaultPermitTTL(t *testing.T) {
	for format, want := range map[int]int64{1: 300_000, 2: 300_000, 3: 300_000, 4: 300_000, 5: 0} {
		w := rehearsal.Recorded(fmt.Sprintf("format%d/start", format))
		w.Upgrade()
		if got := w.State.Head().WithDefaultPermitTTL(events.Limits{}).PermitTTLMS; got != want || w.State.Format() != events.NewestLogFormat {
			t.Errorf("created in format %d, now in format %d: default = %d ms, want %d ms", format, w.State.Format(), got, want)
		}
	}
}
