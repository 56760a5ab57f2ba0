package monitor_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
)

// findingsOf returns the findings that a user may see, one per line.
func findingsOf(v monitor.View, c aggregate.Caller) string {
	return joinLines(v.Findings(monitor.ReaderOf(v.State, c)))
}

func joinLines(all []monitor.Finding) string {
	troubles, warnings := monitor.Lines(all, func(monitor.Finding) bool { return true })
	return strings.Join(append(troubles, warnings...), "\n")
}

// A finding about a tenant's work reaches the owner and that tenant's operator. It reaches neither
// another tenant nor another producer (invariant O5). Every other finding reaches everyone.
func TestFindingsStayInTheirTenant(t *testing.T) {
	for _, c := range newAlertScenarios() {
		_, v := c.build(t, true)
		all := v.Findings(monitor.Owner())
		if len(all) == 0 {
			t.Fatalf("%s: the owner has no finding", c.alert)
		}
		want := joinLines(all)
		if got := findingsOf(v, rehearsal.Operator); got != want {
			t.Errorf("%s: the operator sees %q, want %q", c.alert, got, want)
		}
		if c.setupLog != nil || c.isPerUser {
			want = ""
		}
		strangers := []aggregate.Caller{rehearsal.Stranger, rehearsal.Foreman, {Tenant: "main", Principal: "nobody"}}
		if !c.concernsHolders {
			strangers = append(strangers, rehearsal.Other)
		}
		for _, who := range strangers {
			if got := findingsOf(v, who); got != want {
				t.Errorf("%s: %s sees %q, want %q", c.alert, who.Actor(), got, want)
			}
		}
	}
}

// When a service fails for several users, each of them sees only the count and the error of sends
// that they may read.
func TestFailedSendsAreCountedForEachTenant(t *testing.T) {
	w := newMonitoredLedger(t)
	w.apply(w.OpenTask(rehearsal.Foreman, "t", "", events.Amounts{"usd_cents": 10_000}, rehearsal.Stranger))
	sends := 0
	send := func(who aggregate.Caller, o events.Outcome, status int64) {
		sends++
		w.sendAs(who, events.CausalID(fmt.Sprint(sends)), o, status)
	}
	check := func(when string, wants map[aggregate.Caller]string) {
		t.Helper()
		for who, want := range wants {
			got := ""
			for _, f := range w.view().Findings(monitor.ReaderOf(w.State, who)) {
				if f.Failure != nil {
					got = fmt.Sprint(f.Failure.Sends, " ", strings.TrimPrefix(f.Failure.Detail, "the service responded with "))
				}
			}
			if got != want {
				t.Errorf("%s: %s sees the failures %q, want %q", when, who.Actor(), got, want)
			}
		}
	}
	send(rehearsal.Producer, events.OutcomeFailed, 401)
	send(rehearsal.Producer, events.OutcomeFailed, 401)
	send(rehearsal.Stranger, events.OutcomeFailed, 503)
	check("two tenants fail", map[aggregate.Caller]string{rehearsal.Operator: "2 401 Unauthorized", rehearsal.Producer: "2 401 Unauthorized", rehearsal.Other: "",
		rehearsal.Foreman: "1 503 Service Unavailable", rehearsal.Stranger: "1 503 Service Unavailable"})
	if got := w.scrape()[`effectd_failing_sends{operation="charge"}`]; got != "3" {
		t.Errorf("effectd_failing_sends = %s, want the 3 sends of all tenants", got)
	}
	send(rehearsal.Other, events.OutcomeFailed, 403)
	check("two producers fail", map[aggregate.Caller]string{rehearsal.Operator: "3 403 Forbidden", rehearsal.Producer: "0 ", rehearsal.Other: "0 "})

	w.Tick(2 * time.Hour)
	for range 3 {
		send(rehearsal.Stranger, events.OutcomeFailed, 503)
	}
	check("a later outage", map[aggregate.Caller]string{rehearsal.Operator: "", rehearsal.Foreman: "3 503 Service Unavailable"})
	send(rehearsal.Producer, events.OutcomeSucceeded, 200)
	check("the service is back", map[aggregate.Caller]string{rehearsal.Operator: "", rehearsal.Foreman: ""})
}

// A tenant's waiting effect is reported even if another tenant has an older one.
func TestEachTenantSeesItsOwnOldestEffect(t *testing.T) {
	w := newMonitoredLedger(t)
	w.apply(w.OpenTask(rehearsal.Foreman, "t", "", events.Amounts{"usd_cents": 10_000}, rehearsal.Stranger))
	w.sendAs(rehearsal.Stranger, "older", events.OutcomeUnknown, 0)
	w.Tick(time.Hour)
	w.send("newer", events.OutcomeUnknown, 0)
	w.Tick(2 * time.Hour)
	if got, want := findingsOf(*w.view(), rehearsal.Operator), "unknown for 2h0m"; !strings.Contains(got, want) {
		t.Errorf("the operator sees %q, want %q", got, want)
	}
	if got, want := joinLines(w.view().Findings(monitor.Owner())), "effectd list --as side/operator --state unknown"; !strings.Contains(got, want) {
		t.Errorf("the owner's findings = %q, want %q in them", got, want)
	}
	if got, want := joinLines(w.view().Findings(monitor.Owner())), "in tenant side, the outcome of an effect has been unknown for 3h0m"; !strings.Contains(got, want) {
		t.Errorf("the owner sees %q, want %q", got, want)
	}
}

// A status lists a limited number of findings of one kind, and counts the rest.
func TestLinesAreBounded(t *testing.T) {
	for total, want := range map[int]string{100: "task 99", 101: "task 99 (and 1 more like this)", 5000: "task 99 (and 4900 more like this)"} {
		var all []monitor.Finding
		for i := range total {
			all = append(all, monitor.Finding{Alert: "A", Message: fmt.Sprint("task ", i)})
		}
		lines, _ := monitor.Lines(append(all, monitor.Finding{Alert: "B", Message: "other"}), func(monitor.Finding) bool { return true })
		if len(lines) != 101 || lines[99] != want || lines[100] != "other" {
			t.Errorf("%d findings give %d lines that end with %q, want 101 that end with %q and the other kind", total, len(lines), lines[len(lines)-2:], want)
		}
	}
}
