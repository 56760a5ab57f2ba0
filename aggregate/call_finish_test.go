package aggregate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const searchWindow = 10 * time.Minute

// newSearchFixture has a version whose check is conclusive after searchWindow.
func newSearchFixture(t *testing.T) callFixture {
	w := newCallFixture(t)
	w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf(callContract, 2, true) + "  settling_window: 10m\n")})
	return w
}

func (w callFixture) end(id events.EffectID, ending events.Ending) events.EffectID {
	w.t.Helper()
	c := finishCall(id, "a", events.OutcomeUnknown)
	c.Ending = ending
	return w.mustDo(c)
}

func (w callFixture) raise(ending events.Ending) events.EffectID {
	w.t.Helper()
	return w.end(w.begin(callRequest{secret: "a", task: "long"}, true), ending)
}

func notFound(by aggregate.Caller, id events.EffectID, began events.Instant) aggregate.FinishCall {
	return aggregate.FinishCall{Caller: by, EffectID: id, SearchedAt: began, Result: aggregate.Result{Outcome: events.OutcomeNoEffect}}
}

// Invariant A31.
func TestFindingNothingAllowsAnAttemptUnderTheSameKey(t *testing.T) {
	w := newSearchFixture(t)
	first := w.raise(events.EndingComplete)
	if check := w.State.CallCheck(rehearsal.Producer, w.State.Effect(first), w.At.Add(time.Minute)); check.WaitMS <= 0 || check.WaitMS > 9*60_000 {
		t.Errorf("check = %+v, want a wait of the remaining nine minutes", check)
	}
	w.Tick(searchWindow)
	search := notFound(rehearsal.Producer, first, w.At)
	w.mustDo(search)
	second := w.begin(callRequest{secret: "b", task: "long", replaces: first}, true)
	if got, want := w.State.Effect(second).Prepared.Binding.IdempotencyKey, w.State.Effect(first).Prepared.Binding.IdempotencyKey; got != want {
		t.Errorf("idempotency key = %s, want %s", got, want)
	}
	if d := w.Do(search); d.Refusal != nil || len(d.Events) > 0 {
		t.Errorf("a repeat has the refusal %v and %d events, want neither", d.Refusal, len(d.Events))
	}
}

func TestStaleSearchDoesNotContradictASuccess(t *testing.T) {
	w := newSearchFixture(t)
	id := w.raise(events.EndingComplete)
	w.Tick(searchWindow)
	search := notFound(rehearsal.Producer, id, w.At)
	w.mustDo(finishCall(id, "", events.OutcomeSucceeded))
	if w.mustDo(search); w.State.View(w.State.Effect(id), w.At).Advice != wire.AdviceDone {
		t.Errorf("advice = %s, want done", w.State.View(w.State.Effect(id), w.At).Advice)
	}
}

func TestSlowCheckFindsAnActionAfterTheNextAttempt(t *testing.T) {
	for _, c := range []struct {
		second           events.Outcome
		advice           wire.Advice
		isRefused, waits bool
	}{
		{events.OutcomeSucceeded, wire.AdviceDone, false, false},
		{events.OutcomeUnknown, wire.AdviceAskOperator, true, true},
		{events.OutcomeNoEffect, wire.AdviceAskOperator, true, false},
	} {
		w := newSearchFixture(t)
		first := w.raise(events.EndingComplete)
		w.Tick(searchWindow)
		w.mustDo(notFound(rehearsal.Producer, first, w.At))
		second := w.perform(callRequest{secret: "b", task: "long", replaces: first}, c.second)
		refusal := w.Do(finishCall(first, "", events.OutcomeSucceeded)).Refusal
		if waits := refusal != nil && refusal.RetryAfterMS > 0; (refusal != nil) != c.isRefused || waits != c.waits {
			t.Errorf("after %q, refusal = %+v, want one: %v, with a delay: %v", c.second, refusal, c.isRefused, c.waits)
		}
		w.wantAdvice(second, c.advice)
		w.begin(callRequest{secret: "c", task: "long", replaces: second}, false)
	}
}

// Invariant A31.
func TestFindingNothingNeedsEveryCondition(t *testing.T) {
	type search = aggregate.FinishCall
	afterWindow := func(w callFixture, id events.EffectID) search {
		w.Tick(searchWindow)
		return notFound(rehearsal.Producer, id, w.At)
	}
	for _, c := range []struct {
		name, because string
		search        func(callFixture) search
	}{
		{"no report", "not reported its end", func(w callFixture) search { return afterWindow(w, w.abandon("a")) }},
		{"abandoned", "left work behind, which", func(w callFixture) search { return afterWindow(w, w.raise(events.EndingAbandoned)) }},
		{"abandoned after its deadline", "left work behind, which", func(w callFixture) search {
			return afterWindow(w, w.end(w.abandon("a"), events.EndingAbandoned))
		}},
		{"no ending", "did not record", func(w callFixture) search { return afterWindow(w, w.raise("")) }},
		{"a second ending", "left work behind, which", func(w callFixture) search {
			return afterWindow(w, w.end(w.raise(events.EndingAbandoned), events.EndingComplete))
		}},
		{"still claimed", "only an unknown", func(w callFixture) search {
			return notFound(rehearsal.Producer, w.begin(callRequest{secret: "a"}, true), w.At)
		}},
		{"begun too early", "settling_window", func(w callFixture) search {
			s := afterWindow(w, w.raise(events.EndingComplete))
			s.SearchedAt = s.SearchedAt.Add(-time.Second)
			return s
		}},
		{"begun in the future", "cannot have begun", func(w callFixture) search {
			return notFound(rehearsal.Producer, w.raise(events.EndingComplete), w.At.Add(time.Hour))
		}},
		{"ended long after its deadline", "settling_window", func(w callFixture) search {
			id := w.abandon("a")
			w.Tick(searchWindow)
			w.end(id, events.EndingComplete)
			return notFound(rehearsal.Producer, id, w.At)
		}},
		{"another producer", "another producer", func(w callFixture) search {
			s := afterWindow(w, w.raise(events.EndingComplete))
			s.Caller = rehearsal.Other
			return s
		}},
		{"a newer version without a window", "after 3", func(w callFixture) search {
			id := w.raise(events.EndingComplete)
			w.register(3, true)
			return afterWindow(w, id)
		}},
		{"a gap", "gap", func(w callFixture) search {
			id := w.raise(events.EndingComplete)
			w.mustDo(aggregate.ConfirmPlace{HistoryMissing: true, Since: w.State.Head().Time,
				Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored", Allowed: []events.OperationName{"bill"}}})
			return afterWindow(w, id)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newSearchFixture(t)
			d := w.Do(c.search(w))
			if d.Refusal == nil || !strings.Contains(d.Refusal.Message, c.because) || len(d.Events) > 0 {
				t.Errorf("refusal = %v with %d events, want one that mentions %q, and none", d.Refusal, len(d.Events), c.because)
			}
		})
	}
}

func TestCallMayBeRunningUntilItReportsItsEnd(t *testing.T) {
	for ending, want := range map[events.Ending]bool{events.EndingComplete: false, "": false, events.EndingAbandoned: true} {
		w := newSearchFixture(t)
		id := w.abandon("a")
		if !w.State.View(w.State.Effect(id), w.At).MayBeRunning {
			t.Error("may_be_running = false after the deadline, want true")
		}
		w.end(id, ending)
		if v := w.State.View(w.State.Effect(id), w.At); v.MayBeRunning != want || v.State != wire.StateUnknown {
			t.Errorf("after the ending %q, may_be_running = %v in the state %s, want %v and unknown", ending, v.MayBeRunning, v.State, want)
		}
	}
}

func TestProcessIsHiddenFromOtherProducers(t *testing.T) {
	w := newCallFixture(t)
	claim := w.Claim(w.mustDo(callRequest{secret: "a"}.command()))
	claim.CredentialSHA256, claim.DeadlineMS, claim.Process = "", time.Minute.Milliseconds(), events.ParseProcess("42@web-1")
	v := w.State.View(w.State.Effect(w.mustDo(claim)), w.At)
	if v.Process == nil || v.Process.String() != "42@web-1" {
		t.Errorf("process = %v, want 42@web-1", v.Process)
	}
	if shared := w.State.SharedView(rehearsal.Other, v); shared.Process != nil || !shared.MayBeRunning {
		t.Errorf("another producer sees the process %v and may_be_running %v, want only the latter", shared.Process, shared.MayBeRunning)
	}
}

func TestOnlyAnExpectedDeclineNeedsNoAttention(t *testing.T) {
	for _, c := range []struct {
		isExpected bool
		outcome    events.Outcome
		want       bool
	}{{true, events.OutcomeFailed, false}, {false, events.OutcomeFailed, true}, {true, events.OutcomeNoEffect, true}} {
		w := newCallFixture(t)
		w.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf(callContract+"declines_expected: %v\n", 2, true, c.isExpected))})
		id := w.perform(callRequest{secret: "a"}, c.outcome)
		if got := w.State.ConcernAt(id, aggregate.Wait{}, w.At.Add(time.Hour)) != nil; got != c.want {
			t.Errorf("%s with declines_expected: %v needs attention = %v, want %v", c.outcome, c.isExpected, got, c.want)
		}
	}
}

func TestCheckIsConclusiveOnlyWithAllThreeSettingsInFormat7(t *testing.T) {
	const file = "name: bill\nversion: 1\nadapter: {kind: caller}\nreconcile: {not_found_is_conclusive: true, %s}\n"
	for _, c := range []struct {
		format   int
		settings string
		want     bool
	}{{7, "by_caller: true, settling_window: 0s", true}, {6, "by_caller: true, settling_window: 1m", false}, {7, "by_caller: true", false}, {7, "settling_window: 1m", false}} {
		contract, err := operation.CompileIn(c.format, "bill.yaml", fmt.Appendf(nil, file, c.settings))
		if got := err == nil && contract.Reconcile.CheckIsConclusive; got != c.want || got != (err == nil) {
			t.Errorf("%s in format %d: conclusive = %v with the error %v, want %v, or else an error", c.settings, c.format, got, err, c.want)
		}
	}
}

func TestApprovedCallAboveAThresholdNeedsNoFurtherRoom(t *testing.T) {
	w := newCallFixture(t)
	soft := events.TaskLimit{Unit: "usd_cents", Max: 5, Window: "24h", Over: events.OverApproval}
	task := w.OpenTask(rehearsal.Operator, "soft", "", events.Amounts{"usd_cents": 900}, rehearsal.Producer)
	task.Request.Limits = []events.TaskLimit{soft}
	w.mustDo(task)
	id := w.begin(callRequest{secret: "a", task: "soft"}, false)
	offered, err := policy.ParseStatement(w.State.Pending(rehearsal.Approver, w.State.Effect(id), w.At).Statement)
	if err != nil {
		t.Fatal(err)
	}
	w.mustDo(aggregate.Approve{Caller: rehearsal.Approver, EffectID: id,
		Signed: w.Signed(rehearsal.Approver, id, "approve", func(s map[string]any) { s["lifts"] = offered.Lifts })})
	remedies := w.State.View(w.State.Effect(id), w.At).Verdict.Remedies
	if i := slices.IndexFunc(remedies, func(r wire.Remedy) bool { return r.Verb == wire.EffectBegin }); i < 0 || len(remedies[i].After) > 0 {
		t.Errorf("remedies = %+v, want another call without any prerequisite", remedies)
	}
	w.begin(callRequest{secret: "a", task: "soft"}, true)
}

func TestTaskCanRequireThatTheNodeSends(t *testing.T) {
	w := newCallFixture(t)
	task := w.OpenTask(rehearsal.Operator, "strict", "", events.Amounts{"effects": 9, "usd_cents": 900}, rehearsal.Producer)
	task.Request.Require = []events.Guarantee{events.GuaranteeSentByNode}
	w.mustDo(task)
	if d := w.Do(callRequest{secret: "a", task: "strict"}.command()); d.Refusal == nil || !strings.Contains(d.Refusal.Message, "sent_by_node") {
		t.Errorf("refusal = %v, want one that names sent_by_node", d.Refusal)
	}
	sent := rehearsal.Contract("name: sent\nversion: 1\ninput: {type: object}\nresource: r\nadapter: {kind: nats}\n")
	if !slices.Contains(sent.GuaranteesIn(7), events.GuaranteeSentByNode) || slices.Contains(sent.GuaranteesIn(6), events.GuaranteeSentByNode) {
		t.Errorf("guarantees = %v in format 7 and %v in format 6, want sent_by_node only in the first", sent.GuaranteesIn(7), sent.GuaranteesIn(6))
	}
}
