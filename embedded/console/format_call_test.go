package console

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestUnknownCallIsExplained(t *testing.T) {
	if got := explainUnknown(events.ReasonReported); !strings.Contains(got, "producer") {
		t.Errorf("explanation = %q, want a sentence about the producer", got)
	}
}

func TestRunningCallHasItsProcess(t *testing.T) {
	x := &wire.Effect{ByCaller: true, State: wire.StateDispatched, MayBeRunning: true, Process: &events.Process{Host: "web-3", PID: 42}}
	if got, want := describeState(x), "may still be running in process 42 on web-3."; !strings.HasSuffix(got, want) {
		t.Errorf("description = %q, want it to end with %q", got, want)
	}
}
