package monitor_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestGaugeCountsHeldEffects(t *testing.T) {
	const series = `effectd_held_effects{operation="charge"}`
	w := newMonitoredLedger(t)
	w.apply(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.FragileCharge().Text, "pause_after_unknown: 2", "hold_after: 1", 1))})
	for _, step := range []events.CausalID{"a", "b"} {
		w.apply(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1}`, "waiting", step))
	}
	w.sendAs(rehearsal.Producer, "failed", events.OutcomeUnknown, 502)
	if got := w.scrape()[series]; got != "2" {
		t.Errorf("%s = %q, want 2", series, got)
	}
	w.apply(aggregate.Resume{Caller: rehearsal.Operator, Scope: wire.PauseScope{Operation: "charge"}})
	if got := w.scrape()[series]; got != "" {
		t.Errorf("%s = %q after the resume, want no series", series, got)
	}
}

func TestStatusDoesNotAdviseResumeForOlderVersion(t *testing.T) {
	w := newMonitoredLedger(t)
	text := strings.Replace(rehearsal.FragileCharge().Text, "pause_after_unknown: 2", "hold_after: 1", 1)
	w.apply(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	waiting := w.State.Effect(w.apply(rehearsal.Submit(rehearsal.Producer, "charge", payload, "waiting", "a")))
	w.send("failed", events.OutcomeUnknown, 502)
	advisesResume := func() bool {
		v, held := w.view(), wire.Held{Operation: "charge", HeldBy: wire.HeldByFailing, Effects: 1}
		v.Backlog = []wire.Held{held} // another version comes first
		held.Detail, held.OlderVersion = w.State.HoldDetail(waiting), w.State.IsHeldInOlderVersion(waiting)
		v.Backlog = wire.AddHeld(v.Backlog, held)
		return strings.Contains(findingsOf(*v, rehearsal.Operator), "effectd resume")
	}
	before := advisesResume()
	text = regexp.MustCompile(`version: \d+`).ReplaceAllString(text, "version: 99")
	w.apply(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	if after := advisesResume(); !before || after {
		t.Errorf("advises a resume without and with a newer version = %t and %t, want true and false", before, after)
	}
}
