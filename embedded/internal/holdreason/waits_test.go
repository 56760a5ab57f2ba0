package holdreason

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A backlog is a ledger with waiting effects, and a dispatcher that gives one reason for all of them.
type backlog struct {
	*testing.T
	*rehearsal.World
	waiting []events.EffectID
	heldBy  wire.HeldBy
	secrets events.Digest
	holds   []wire.Hold
}

func (b *backlog) HeldBy(events.EffectID) (wire.Held, bool) { return wire.Held{HeldBy: b.heldBy}, true }

func (b *backlog) HeldCohort(_ *aggregate.State, c aggregate.Cohort) (wire.Held, bool) {
	return wire.Held{HeldBy: b.heldBy, Effects: c.Count}, true
}

func newBacklog(t *testing.T, effects int, settings string) *backlog {
	b := &backlog{T: t, World: rehearsal.New()}
	b.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(`name: note
version: 2
input: {type: object}
resource: notes
secrets: [TOKEN]
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/", headers: {Authorization: "${secret.TOKEN}"}}
outcomes: [{when: response.status == 200, outcome: succeeded}, {when: response.status >= 400, outcome: no_effect, retry: true}]
` + settings)})
	for i := range effects {
		b.waiting = append(b.waiting, b.do(rehearsal.Submit(rehearsal.Producer, "note", "{}", "r", events.CausalID(fmt.Sprint(i)))))
	}
	return b
}

func (b *backlog) do(c aggregate.Command) events.EffectID {
	b.Helper()
	d := b.Do(c)
	if d.Refusal != nil {
		b.Fatal(d.Refusal)
	}
	return d.EffectID
}

func (b *backlog) send(takes time.Duration, status int64) {
	id := b.waiting[0]
	b.waiting = b.waiting[1:]
	b.do(b.Claim(id))
	b.Tick(takes)
	report := b.Report(id, events.OutcomeSucceeded, nil)
	if status != 200 {
		report = b.Report(id, events.OutcomeNoEffect, nil)
		report.Result.Retry, report.Result.RetryAfterMS, report.Result.Evidence.Status = true, 90_000, status
		report.Result.Evidence.Rule = "outcomes[1]"
	}
	b.do(report)
}

func (b *backlog) annotator() *Annotator {
	return &Annotator{Dispatcher: b, Holds: func(*aggregate.Effect) []wire.Hold { return b.holds }, State: func() *aggregate.State { return b.State },
		HasWriter: func() bool { return true }, Fingerprint: func(*operation.Contract) events.Digest { return b.secrets }}
}

// want checks the causes of attention as a node sees them that has just started.
func (b *backlog) want(causes string) {
	b.Helper()
	h := b.annotator()
	counts := map[wire.AttentionCause]int{}
	b.State.EachOpenConcern(b.At, h.Waits(b.Context(), b.State, b.At), func(c *aggregate.Concern) { counts[c.Cause]++ })
	if got := fmt.Sprint(counts); got != "map["+causes+"]" {
		b.Errorf("got %s, want %q", got, causes)
	}
}

func (b *backlog) hasFinding(text string) bool {
	v := monitor.View{State: b.State, Now: b.At}
	return slices.ContainsFunc(v.Findings(monitor.Owner()), func(f monitor.Finding) bool { return strings.Contains(f.Alert+f.Message, text) })
}

func TestWaitCountsFromLatestProgress(t *testing.T) {
	b := newBacklog(t, 10, "keep_trying: true\nexpires: 1h")
	for range 7 {
		b.send(10*time.Second, 200)
	}
	b.send(0, 429)
	b.heldBy = wire.HeldByRetryAfter
	b.Tick(59 * time.Second)
	b.want("")
	b.heldBy = wire.HeldByUnreachable
	b.Tick(2 * time.Second)
	b.want("unreachable:3")
}

func TestPaceIsNotBlamedWhileTheNodeCannotSend(t *testing.T) {
	b := newBacklog(t, 3, "rate: 1/h\nexpires: 24h")
	b.send(0, 200)
	h, isBlocked := b.annotator(), false
	h.IsBlocked = func() bool { return isBlocked }
	for _, c := range []struct {
		isBlocked      bool
		reported, want wire.HeldBy
	}{
		{false, wire.HeldByRate, wire.HeldByRate}, {true, wire.HeldByRate, ""}, {true, wire.HeldByConcurrency, ""},
		{true, wire.HeldByUnreachable, wire.HeldByUnreachable},
	} {
		isBlocked, b.heldBy = c.isBlocked, c.reported
		e := b.State.Effect(b.waiting[0])
		var inStatus wire.HeldBy
		for _, held := range h.Backlog(t.Context(), monitor.Owner()) {
			inStatus = held.HeldBy
		}
		got := []wire.HeldBy{inStatus, h.withReason(t.Context(), b.State.View(e, b.At)).HeldBy, h.Waits(t.Context(), b.State, b.At)(e).HeldBy}
		if !slices.Equal(got, []wire.HeldBy{c.want, c.want, c.want}) {
			t.Errorf("%+v: the reasons in the status, the effect and attention = %q, want %q", c, got, c.want)
		}
	}
}

func TestDelayAndPauseAreNoStall(t *testing.T) {
	b := newBacklog(t, 1, "keep_trying: true\nexpires: 1h")
	scope := wire.PauseScope{Operation: "note"}
	b.do(aggregate.Pause{Caller: rehearsal.Operator, Scope: scope, Reason: "review"})
	b.Tick(70 * time.Second)
	b.do(aggregate.Resume{Caller: rehearsal.Operator, Scope: scope})
	b.want("")
	b.send(0, 429)
	b.heldBy = wire.HeldByRetryAfter
	b.Tick(80 * time.Second)
	b.want("retrying:1")
	if b.hasFinding("EffectdNothingSent") {
		t.Error("the delay counts as a failure to send")
	}
}

func TestNewCredentialCanBeRetriedAtOnce(t *testing.T) {
	b := newBacklog(t, 3, "keep_trying: true\nexpires: 1h\nhold_after: 1")
	b.send(0, 401)
	b.want("")
	b.secrets = events.DigestBytes([]byte("new"))
	b.want("failing:3")
}

func TestForecastUsesObservedPace(t *testing.T) {
	slow := newBacklog(t, 30, "concurrency: 1\nexpires: 49s")
	slow.want("")
	slow.send(2*time.Second, 200)
	slow.want("expiring:5")
	polled := newBacklog(t, 30, "rate: 1/s\nexpires: 49s")
	polled.want("")
	for range 7 {
		polled.send(0, 200)
		polled.Tick(2 * time.Second)
	}
	polled.want("expiring:5")
	if !slow.hasFinding("its concurrency of 1") || !polled.hasFinding("its rate of 1/s, toward which polls") {
		t.Error("the warning does not name the setting")
	}
}

// 99 effects have 47 s left, and the last must start after 98 sends of 2 s: 6 slots need 33 s, and 5 leave no margin.
func TestAdviceNamesTheConcurrencyThatClearsTheBacklog(t *testing.T) {
	for settings, want := range map[string]string{
		"concurrency: 2\nexpires: 49s":            `set "version: 3" and "concurrency: 6" in the operation's file`,
		"concurrency: 2\nexpires: 49s\nrate: 2/s": `set "version: 3" and "concurrency: 6" and a higher "rate"`,
		"concurrency: 1\nexpires: 49s":            "retry --replace --operation note --cause paused",
		"concurrency: 2\nexpires: 2100ms":         `no "concurrency" would`,
	} {
		b := newBacklog(t, 100, settings)
		b.send(2*time.Second, 200)
		if got := fmt.Sprint(monitor.AdviseOnConcurrency(b.State, "note", "", b.At)); !strings.Contains(got, want) || !b.hasFinding(want) {
			t.Errorf("%q: advice = %q, want %q in it and in the status", settings, got, want)
		}
	}
	b := newBacklog(t, 100, "concurrency: 6\nexpires: 49s")
	b.send(2*time.Second, 200)
	b.want("")
}

func TestAdviceOnConcurrencyContinuesAfterTheNewVersion(t *testing.T) {
	b := newBacklog(t, 100, "concurrency: 2\nexpires: 49s")
	b.send(2*time.Second, 200)
	apply := func(version, concurrency string) {
		edit := strings.NewReplacer("version: 2", version, "concurrency: 2", concurrency)
		b.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(edit.Replace(b.State.Operation("note", 2).Contract.Text))})
	}
	check := func(when string, steps int, want string) {
		t.Helper()
		if got := monitor.AdviseOnConcurrency(b.State, "note", "n.yaml", b.At); len(got) != steps || !strings.Contains(fmt.Sprint(got), want) {
			t.Errorf("%s: advice = %v, want %d steps with %q", when, got, steps, want)
		}
	}
	apply("version: 3", "concurrency: 3")
	check("too few slots", 4, `"version: 4" and "concurrency: 6" in n.yaml`)
	apply("version: 4", "concurrency: 6")
	check("enough slots", 3, "move them to version 4")
	b.send(2*time.Second, 200)
	check("after another send", 3, "move them to version 4")
	b.do(rehearsal.Submit(rehearsal.Producer, "note", "{}", "r", "new"))
	check("after a request for the new version", 3, "move them to version 4")
}

// A held resource is reported and counted while the others make progress, also in an evicted backlog.
func TestHeldResourceIsReportedBesideHealthyOnes(t *testing.T) {
	b := newBacklog(t, 0, "hold_after: 5\nexposes: [to]")
	text := strings.NewReplacer("version: 2", "version: 3", "resource: notes", "resource: to/${payload.to}").Replace(b.State.Operation("note", 0).Contract.Text)
	b.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	for i := range 200 {
		payload := `{"to":"good"}`
		if i%10 == 9 || i >= 100 {
			payload = `{"to":"Bad"}`
		}
		b.waiting = append(b.waiting, b.do(rehearsal.Submit(rehearsal.Producer, "note", payload, "r", events.CausalID(fmt.Sprint(i)))))
	}
	b.heldBy, b.holds = wire.HeldByConcurrency, []wire.Hold{{Resource: "to/bad", HeldBy: wire.HeldByFailing, Since: b.At}}
	b.Tick(59 * time.Second)
	b.send(0, 200)
	b.want("")
	b.Tick(time.Second)
	b.want("failing:110")
	var err error
	if b.State, err = aggregate.Restore(rehearsal.NewSnapshot(b.State), 0); err != nil || b.State.EvictedBacklog() == 0 {
		t.Fatalf("error = %v, want an evicted backlog", err)
	}
	b.want("failing:110")
	if got := b.annotator().CountFailing()["note"]; got != 110 {
		t.Errorf("%d effects count as held, want 110", got)
	}
}
