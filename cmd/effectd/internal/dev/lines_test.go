package dev

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestLineNamesTheProcessOfAnUnreportedCall(t *testing.T) {
	for _, hasEnded := range []bool{false, true} {
		running := Processes{}
		entry := func(d events.Data) *events.Stored {
			var s events.Stored
			s.Events = []events.Event{{EffectID: "E", Operation: "job", RunID: wire.CallerRun("job"), Data: d}}
			return &s
		}
		running.Lines(entry(events.Dispatched{Process: &events.Process{Host: "web-3", PID: 42}}))
		got := running.Lines(entry(events.Unknown{SendEnded: hasEnded}))[0].Warning
		if strings.Contains(got, "process 42 on web-3") == hasEnded || len(running) > 0 {
			t.Errorf("warning = %q with %d processes left, want the process only before the end (%v), and none left", got, len(running), hasEnded)
		}
	}
}
