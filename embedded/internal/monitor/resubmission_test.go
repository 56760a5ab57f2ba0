package monitor_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (l *monitoredLedger) resubmissionEnds(r monitor.Reader) []wire.End {
	return slices.DeleteFunc(l.view().Ends(r), func(e wire.End) bool { return e.Kind != "resubmission" })
}

func TestResubmissionWarnsForTheLastHalf(t *testing.T) {
	const life = day - 90*time.Second
	w := newMonitoredLedger(t)
	w.apply(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", ExpiresAt: w.At.Add(9 * day).String()}))
	id := w.sendAs(rehearsal.Producer, "lost", events.OutcomeUnknown, 0)
	sent := w.State.Effect(id).Claim.At
	ends := w.resubmissionEnds(monitor.Owner())
	if len(ends) != 1 || ends[0].Name != "charge" || ends[0].At != sent.Add(life) || ends[0].WarnsFrom != sent.Add(life/2) {
		t.Fatalf("ends = %+v, want one of charge at %s that warns from %s", ends, sent.Add(life), sent.Add(life/2))
	}
	for _, c := range []struct {
		after time.Duration
		want  string
	}{{life/2 - time.Second, ""}, {life / 2, "1"}, {life - time.Second, "1"}, {life, ""}} {
		w.At = sent.Add(c.after)
		if got := w.scrape()[`effectd_ends_soon{kind="resubmission"}`]; got != c.want {
			t.Errorf("after %s: effectd_ends_soon = %q, want %q", c.after, got, c.want)
		}
	}
}

// Invariant O5.
func TestResubmissionEndNeedsTheRightToObserve(t *testing.T) {
	w := newMonitoredLedger(t)
	w.send("lost", events.OutcomeUnknown, 0)
	w.apply(aggregate.ChangePolicy{Text: rehearsal.Policy + `forbid(principal in Role::"auditor", action, resource);`})
	for who, want := range map[aggregate.Caller]int{rehearsal.Operator: 1, rehearsal.Auditor: 0, rehearsal.Producer: 0, rehearsal.Foreman: 0} {
		if got := w.resubmissionEnds(monitor.ReaderOf(w.State, who)); len(got) != want {
			t.Errorf("%s sees %+v, want %d", who.Actor(), got, want)
		}
	}
}

func TestResubmissionWarningNamesTheMissingPermission(t *testing.T) {
	w := newMonitoredLedger(t)
	w.send("lost", events.OutcomeUnknown, 0)
	w.apply(aggregate.ChangePolicy{Text: rehearsal.Policy + `forbid(principal, action == Action::"resubmit", resource);`})
	w.Tick(13 * time.Hour)
	all := w.view().Findings(monitor.Owner())
	i := slices.IndexFunc(all, func(f monitor.Finding) bool { return f.Name() == "resubmission_ends" })
	if i < 0 || !strings.Contains(all[i].Message, `Action::"resubmit"`) || all[i].Remedy != "effectd attention" {
		t.Errorf("findings = %+v, want one that names the permission, and has no resubmission as its remedy", all)
	}
}
