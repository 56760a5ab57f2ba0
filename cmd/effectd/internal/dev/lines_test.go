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

// A return that settles an unknown effect shares its entry with the success.
func TestLineOfAReturnDoesNotSaySucceeded(t *testing.T) {
	for want, d := range map[string]events.Data{
		"returned by the service, less a fee of USD 3.00": events.Returned{Cost: events.Amounts{"usd_cents": 300}},
		"undone by an operator":                           events.Corrected{ReleaseKey: true},
	} {
		var s events.Stored
		s.Events = []events.Event{{EffectID: "E", Data: events.Settled{Outcome: events.OutcomeSucceeded}}, {EffectID: "E", Data: d}}
		if got := (Processes{}).Lines(&s); len(got) != 1 || got[0].Status != want {
			t.Errorf("lines = %+v, want one with the status %q", got, want)
		}
	}
}
