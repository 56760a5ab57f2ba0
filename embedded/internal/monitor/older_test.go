package monitor

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/wire"
)

func TestWaitingNodeDoesNotAnnounceAnOutage(t *testing.T) {
	for cause, want := range map[wire.Cause]string{wire.CauseOlder: "can still send", wire.CauseDamaged: "has stopped"} {
		v := View{State: aggregate.New(), ClockTrusted: true, Distrusted: "why", Cause: cause}
		if got := v.nodeFindings()[0].Notice.Text; !strings.Contains(got, want) {
			t.Errorf("notice for the cause %s = %q, want it to contain %q", cause, got, want)
		}
	}
}
