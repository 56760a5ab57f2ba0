package monitor_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const payload = `{"account":"acct-1","amount":100}`

// A monitoredLedger is a simulated ledger that passes each new entry to a monitor.
type monitoredLedger struct {
	*testing.T
	*rehearsal.World
	*monitor.Monitor
	seen int
}

func newMonitoredLedger(t *testing.T) *monitoredLedger {
	w := &monitoredLedger{T: t, World: rehearsal.New()}
	w.Monitor = monitor.New(func() monitor.View {
		return monitor.View{State: w.State, Now: w.At, Limits: []monitor.Limit{{Name: "records", Used: 800, Bound: 1000}}}
	})
	w.seen = len(w.Entries)
	return w
}

// view returns the view of a healthy leader.
func (l *monitoredLedger) view() *monitor.View {
	return &monitor.View{State: l.State, Now: l.At, ClockTrusted: true, Leads: true, Dispatching: true, TaskRefusals: l.Tasks.Recent(l.At),
		Credentials: &l.Credentials}
}

func (l *monitoredLedger) apply(c aggregate.Command) events.EffectID {
	l.Helper()
	d := l.Do(c)
	if d.Refusal != nil {
		l.Fatalf("%T: %v", c, d.Refusal)
	}
	for ; l.seen < len(l.Entries); l.seen++ {
		l.Entry(&l.Entries[l.seen])
		l.Credentials.Observe(&l.Entries[l.seen])
	}
	return d.EffectID
}

// send simulates a two-second send with the given outcome and HTTP status.
func (l *monitoredLedger) send(causal events.CausalID, o events.Outcome, status int64) {
	l.Helper()
	l.sendAs(rehearsal.Producer, causal, o, status)
}

func (l *monitoredLedger) sendAs(who aggregate.Caller, causal events.CausalID, o events.Outcome, status int64) events.EffectID {
	l.Helper()
	run := events.RunID("run")
	if who != rehearsal.Producer {
		run = events.RunID(who.Principal)
	}
	id := l.apply(rehearsal.Submit(who, "charge", payload, run, causal))
	l.apply(l.Claim(id))
	l.Tick(2 * time.Second)
	report := l.Report(id, o, nil)
	report.Result.Evidence.Status = status
	l.apply(report)
	return id
}

// The scraped metrics reflect the log.
func TestMetricsReflectLog(t *testing.T) {
	w := newMonitoredLedger(t)
	w.send("paid", events.OutcomeSucceeded, 200)
	w.send("lost", events.OutcomeUnknown, 0)
	w.apply(rehearsal.Submit(rehearsal.Producer, "wire", payload, "run", "waits"))
	w.apply(rehearsal.Submit(rehearsal.Producer, "charge", payload, "run", "admitted"))
	w.Refused(wire.BudgetExceeded)
	w.Tick(time.Minute)
	want := map[string]string{
		`effectd_effects{operation="charge",state="settled"}`:                               "1",
		`effectd_effects{operation="charge",state="unknown"}`:                               "1",
		`effectd_effects{operation="wire",state="prepared"}`:                                "1",
		`effectd_settled_total{operation="charge",outcome="succeeded",reason="classified"}`: "1",
		`effectd_unknown_total{operation="charge",reason="timeout"}`:                        "1",
		`effectd_refused_total{code="budget_exceeded"}`:                                     "1",
		`effectd_approvals_waiting`:                                                         "1",
		`effectd_limit_ratio{limit="records"}`:                                              "0.8",
		`effectd_trusted`:                                                                   "1",
		`effectd_clock_trusted`:                                                             "0",
		`effectd_send_seconds_count{operation="charge"}`:                                    "2",
		`effectd_send_seconds_bucket{operation="charge",le="1"}`:                            "0",
		`effectd_send_seconds_bucket{operation="charge",le="2.5"}`:                          "2",
		`effectd_budget_ratio{task="main/t",unit="usd_cents"}`:                              "0.03",
	}
	got := w.scrape()
	for series, value := range want {
		if got[series] != value {
			t.Errorf("%s is %q, want %s", series, got[series], value)
		}
	}
	for _, series := range []string{"effectd_unknown_oldest_seconds", "effectd_approval_oldest_seconds", "effectd_admitted_oldest_seconds"} {
		if age, err := strconv.ParseFloat(got[series], 64); err != nil || age < 60 || age > 61 {
			t.Errorf("%s is %s, want a minute", series, got[series])
		}
	}
}

// scrape fetches the metrics and returns the value of each series.
func (l *monitoredLedger) scrape() map[string]string {
	l.Helper()
	r := httptest.NewRecorder()
	l.Handler().ServeHTTP(r, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if r.Code != http.StatusOK {
		l.Fatalf("%d: %s", r.Code, r.Body)
	}
	all := map[string]string{}
	for line := range strings.Lines(r.Body.String()) {
		if i := strings.LastIndexByte(line, ' '); !strings.HasPrefix(line, "#") {
			all[line[:i]] = strings.TrimSpace(line[i+1:])
		}
	}
	return all
}

// An operation is reported as failing after several unexpected responses in a row. A declined card
// does not count, because it is an expected response.
func TestConsecutiveFailuresMarkOperationFailing(t *testing.T) {
	w := newMonitoredLedger(t)
	failing := func(when string, want ...int64) {
		t.Helper()
		var got []int64
		for _, f := range w.view().Findings(monitor.Owner()) {
			if f.Failure != nil {
				got = append(got, f.Failure.Sends)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v sends fail, want %v", when, got, want)
		}
	}
	for i := range 5 {
		w.send(events.CausalID(fmt.Sprint("declined", i)), events.OutcomeFailed, 402)
	}
	failing("cards are declined")
	w.send("lost", events.OutcomeUnknown, 0)
	w.send("refused", events.OutcomeFailed, 401)
	failing("two failures")
	w.send("down", events.OutcomeFailed, 503)
	failing("three failures", 3)
	want := "the service responded with 503 Service Unavailable"
	if f := w.view().Findings(monitor.Owner())[0].Failure; f.Operation != "charge" || f.Detail != want {
		t.Errorf("failure = %+v, want charge with %q", f, want)
	}
	w.send("works", events.OutcomeSucceeded, 200)
	failing("it works again")
	for i := range 3 {
		w.send(events.CausalID(fmt.Sprint("again", i)), events.OutcomeUnknown, 0)
	}
	failing("it fails again", 3)
	for _, c := range []struct {
		method events.Method
		want   []int64
	}{{events.MethodQuery, []int64{4}}, {events.MethodResubmitSameKey, nil}} {
		id := w.sendAs(rehearsal.Producer, events.CausalID(c.method), events.OutcomeUnknown, 0)
		w.apply(w.Start(rehearsal.Operator, id, c.method))
		w.apply(w.End(id, events.OutcomeSucceeded, false))
		failing("a successful "+string(c.method), c.want...)
	}
	for i := range 3 {
		w.send(events.CausalID(fmt.Sprint("last", i)), events.OutcomeUnknown, 0)
	}
	failing("it fails once more", 3)
	w.Tick(2 * time.Hour)
	failing("no recent sends")
}
