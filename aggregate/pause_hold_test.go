package aggregate_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const heldContract = `name: pay
version: %d
input: {type: object}
resource: payments
expires: 24h
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/"}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
  - {when: response.status == 429, outcome: no_effect, retry: true}
%s
`

var payScope = wire.PauseScope{Operation: "pay"}

func registerPay(version int, settings string) aggregate.RegisterOperation {
	return aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf(heldContract, version, settings))}
}

func newHoldFixture(t *testing.T, settings string) *controlsFixture {
	w := &controlsFixture{T: t, World: rehearsal.New()}
	w.runAndExpect("", aggregate.ChangePolicy{Text: "permit(principal, action, resource);"})
	w.runAndExpect("", registerPay(1, settings))
	return w
}

func (w *controlsFixture) claimPayment() events.EffectID {
	w.Helper()
	id := w.submit("pay", "a")
	w.runAndExpect("", w.Claim(id))
	return id
}

func (w *controlsFixture) failPayments(n int) {
	w.Helper()
	for range n {
		w.runAndExpect("", w.Report(w.claimPayment(), events.OutcomeUnknown, nil))
	}
}

func (w *controlsFixture) wantHeld(want bool) {
	w.Helper()
	if h := w.State.HoldOf("pay"); h.InForce() != want {
		w.Fatalf("hold = %+v, want in force: %t", h, want)
	}
}

func TestWhichResultsCountTowardHold(t *testing.T) {
	const fails, clears, isIgnored = "counts as a failure", "clears the failures", "is ignored"
	for _, tc := range []struct {
		result aggregate.Result
		want   string
	}{
		{aggregate.Result{Reason: events.ReasonTimeout}, fails},
		{aggregate.Result{Reason: events.ReasonUnclassified}, fails},
		{aggregate.Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonNotSent}, fails},
		{aggregate.Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonClassified, Retry: true, Evidence: events.Evidence{Rule: "outcomes[1]", Status: 429}}, fails},
		{aggregate.Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonClassified}, clears},
		{aggregate.Result{Outcome: events.OutcomeFailed, Reason: events.ReasonClassified}, clears},
		{aggregate.Result{Outcome: events.OutcomeSucceeded, Reason: events.ReasonClassified}, clears},
		{aggregate.Result{Reason: events.ReasonShutdown}, isIgnored},
	} {
		w := newHoldFixture(t, "hold_after: 2")
		w.failPayments(1)
		report := w.Report(w.claimPayment(), tc.result.Outcome, nil)
		report.Result, report.Result.Evidence.Source = tc.result, "adapter"
		w.runAndExpect("", report)
		if got := []string{clears, isIgnored, fails}[len(w.State.HoldOf("pay").Failed)]; got != tc.want {
			t.Errorf("%+v %s, want that it %s", tc.result, got, tc.want)
		}
		w.wantHeld(tc.want == fails)
	}
}

// The ledger grants one claim at a time during a hold, whichever dispatcher asks.
func TestHoldGrantsOnlyProbes(t *testing.T) {
	w := newHoldFixture(t, "hold_after: 2")
	w.failPayments(2)
	for _, seconds := range []time.Duration{5, 10, 20, 40, 80, 160, 300, 300} {
		w.Tick((seconds - 1) * time.Second)
		probe, other := w.submit("pay", "a"), w.submit("pay", "a")
		w.runAndExpect(wire.Paused, w.Claim(probe))
		w.Tick(time.Second)
		w.runAndExpect("", w.Claim(probe))
		w.runAndExpect(wire.Paused, w.Claim(other))
		w.runAndExpect("", w.Claim(w.submit("charge", "a")))
		w.runAndExpect("", w.Report(probe, events.OutcomeUnknown, nil))
	}
	w.Tick(5 * time.Minute)
	w.runAndExpect("", w.Report(w.claimPayment(), events.OutcomeFailed, nil))
	w.failPayments(1)
	w.wantHeld(false)
}

// Sends that were claimed before the failures neither end the hold nor delay its probe. Nor does
// the settlement of an unknown effect.
func TestEarlierSendsDoNotChangeHold(t *testing.T) {
	w := newHoldFixture(t, "hold_after: 2")
	first, second, slow := w.claimPayment(), w.claimPayment(), w.claimPayment()
	w.failPayments(1)
	w.runAndExpect("", w.Report(first, events.OutcomeSucceeded, nil))
	w.failPayments(1)
	want := w.At.Add(5 * time.Second)
	w.Tick(time.Second)
	w.runAndExpect("", w.Report(second, events.OutcomeSucceeded, nil))
	w.runAndExpect("", w.Report(slow, events.OutcomeUnknown, nil))
	w.runAndExpect("", w.Settle(rehearsal.Operator, slow, events.OutcomeSucceeded))
	if got := w.State.HoldOf("pay").ProbeAt; got != want {
		t.Errorf("the probe is due at %s, want %s", got, want)
	}
}

func TestLaterSuccessEndsHold(t *testing.T) {
	w := newHoldFixture(t, "hold_after: 1")
	first, second := w.claimPayment(), w.claimPayment()
	w.runAndExpect("", w.Report(first, events.OutcomeUnknown, nil))
	w.wantHeld(true)
	w.runAndExpect("", w.Report(second, events.OutcomeSucceeded, nil))
	w.wantHeld(false)
}

func TestLostProbeIsFollowedByAnother(t *testing.T) {
	w := newHoldFixture(t, "hold_after: 1")
	w.failPayments(1)
	w.Tick(5 * time.Second)
	w.claimPayment()
	w.Tick(time.Minute)
	w.runAndExpect("", aggregate.Sweep{Limit: 10})
	w.runAndExpect(wire.Paused, w.Claim(w.submit("pay", "a")))
	w.Tick(10 * time.Second)
	w.claimPayment()
}

func TestOnlyResumingOperationEndsHold(t *testing.T) {
	w := newHoldFixture(t, "hold_after: 2")
	w.failPayments(2)
	w.runAndExpect("", pauseCommand(wire.PauseScope{}))
	w.runAndExpect("", resumeCommand(wire.PauseScope{}))
	w.runAndExpect(wire.Forbidden, aggregate.Resume{Caller: rehearsal.Producer, Scope: payScope})
	w.wantHeld(true)
	if w.runAndExpect("", resumeCommand(payScope)).Repeat || !w.runAndExpect("", resumeCommand(payScope)).Repeat {
		t.Error("want the first resume to end the hold, and the second to be a repeat")
	}
	w.failPayments(1)
	w.wantHeld(false)
}

func TestProbesCountTowardAutomaticPause(t *testing.T) {
	w := newHoldFixture(t, "hold_after: 1\npause_after_unknown: 2")
	waiting := w.submit("pay", "a")
	w.failPayments(1)
	w.Tick(5 * time.Second)
	w.failPayments(1)
	w.Tick(time.Minute)
	w.runAndExpect(wire.Paused, w.Claim(waiting))
	w.runAndExpect("", resumeCommand(payScope))
	w.wantHeld(false)
	w.runAndExpect("", w.Claim(waiting))
}

func TestNewestVersionGovernsPacing(t *testing.T) {
	for _, tc := range []struct {
		own, newest, rate string
		holdAfter         int64
		isPaced           bool
	}{
		{"", "", "", 0, false},
		{"", "on_unreachable: wait", "", 0, false},
		{"on_unreachable: wait", "", "", 0, true},
		{"", "rate: 1/s", "1/s", 0, true},
		{"", "hold_after: 3", "", 3, true},
		{"rate: 9/s\nhold_after: 9", "rate: 1/s", "1/s", 9, true},
		{"rate: 9/s\nhold_after: 9", "hold_after: 3", "9/s", 3, true},
	} {
		w := newHoldFixture(t, tc.own)
		w.runAndExpect("", registerPay(2, tc.newest))
		w.runAndExpect("", registerPay(3, "rate: 7/h\nhold_after: 7"))
		w.runAndExpect("", aggregate.RetireOperation{Name: "pay", Version: 3})
		got := w.State.PacingOf(w.State.Operation("pay", 1).Contract)
		if got.Rate.String() != tc.rate || got.HoldAfter != tc.holdAfter || got.IsPaced != tc.isPaced {
			t.Errorf("pacing = %+v, want %+v", got, tc)
		}
	}
}

// holdBacklog holds version 1, registers version 2, and returns two waiting effects of version 1.
func (w *controlsFixture) holdBacklog() (first, second events.EffectID) {
	w.Helper()
	first, second = w.submit("pay", "a"), w.submit("pay", "a")
	w.failPayments(1)
	w.runAndExpect("", registerPay(2, "hold_after: 1"))
	return first, second
}

func TestEachVersionHasItsOwnHold(t *testing.T) {
	w := newHoldFixture(t, "hold_after: 1")
	first, second := w.holdBacklog()
	w.runAndExpect("", w.Report(w.claimPayment(), events.OutcomeSucceeded, nil))
	w.runAndExpect(wire.Paused, w.Claim(first))

	w.failPayments(1)
	w.Tick(5 * time.Second)
	w.runAndExpect("", w.Claim(first))
	w.runAndExpect("", w.Report(first, events.OutcomeSucceeded, nil))
	w.runAndExpect("", w.Claim(second))
	w.wantHeld(true)
}

func TestResumeOnlyProbesOlderVersion(t *testing.T) {
	w := newHoldFixture(t, "hold_after: 1")
	first, second := w.holdBacklog()
	w.failPayments(1)
	if w.runAndExpect("", resumeCommand(payScope)).Repeat || !w.runAndExpect("", resumeCommand(payScope)).Repeat {
		t.Error("want the first resume to be recorded, and the second to be a repeat")
	}
	w.wantHeld(false)
	w.runAndExpect("", w.Claim(first))
	w.runAndExpect(wire.Paused, w.Claim(second))
	w.runAndExpect("", w.Report(first, events.OutcomeUnknown, nil))
	w.runAndExpect(wire.Paused, w.Claim(second))
	w.runAndExpect("", resumeCommand(payScope))
	w.runAndExpect("", w.Claim(second))
}

func TestUpgradeKeepsBacklogHeld(t *testing.T) {
	w := &controlsFixture{T: t, World: rehearsal.Reenact(t, 6)}
	w.runAndExpect("", aggregate.ChangePolicy{Text: "permit(principal, action, resource);"})
	w.runAndExpect("", registerPay(1, "hold_after: 1"))
	probe, old := w.holdBacklog()
	corrected := w.submit("pay", "a")
	w.Upgrade()
	w.runAndExpect(wire.Paused, w.Claim(probe))
	w.runAndExpect(wire.Paused, w.Claim(corrected))
	w.Tick(5 * time.Second)
	w.runAndExpect("", w.Claim(probe))
	w.runAndExpect("", w.Claim(corrected))
	w.runAndExpect("", w.Report(corrected, events.OutcomeSucceeded, nil))
	w.wantHeld(false)
	w.runAndExpect(wire.Paused, w.Claim(old))
}

func TestHeldOlderVersionIsNotAdvisedToResume(t *testing.T) {
	const settings = "hold_after: 1\nsecrets: [KEY]\ncredential_identity: shop"
	register := func(version int) aggregate.RegisterOperation {
		text := strings.Replace(fmt.Sprintf(heldContract, version, settings), "method:", `headers: {Authorization: "${secret.KEY}"}, method:`, 1)
		return aggregate.RegisterOperation{Contract: rehearsal.Contract(text)}
	}
	w := newHoldFixture(t, "")
	w.runAndExpect("", register(2))
	waiting := w.State.Effect(w.submit("pay", "a"))
	report := w.Report(w.claimPayment(), events.OutcomeUnknown, nil)
	report.Result.Evidence.Status = 401
	w.runAndExpect("", report)
	if got := w.State.HoldDetail(waiting); !strings.Contains(got, "effectd resume") {
		t.Errorf("detail = %q, want the advice to resume", got)
	}
	w.runAndExpect("", register(3))
	got := w.State.HoldDetail(waiting)
	if strings.Contains(got, "resume") || !strings.Contains(got, "401 to the credential in KEY; version 2 is held apart from the newer version 3") {
		t.Errorf("detail = %q, want the secret and both versions, and no resume", got)
	}
	if got := w.State.RejectedCredential("pay"); got != "" {
		t.Errorf("RejectedCredential = %q, want nothing about version 3", got)
	}
}

// With `per_resource`, it takes the failures of several resources to hold a version.
func TestResourceCountsOnceTowardHold(t *testing.T) {
	w := newHoldFixture(t, "")
	text := fmt.Sprintf(heldContract, 2, "hold_after: 2\nper_resource: {}\nexposes: [account]")
	text = strings.Replace(text, "resource: payments", "resource: to/${payload.account}", 1)
	w.runAndExpect("", aggregate.RegisterOperation{Contract: rehearsal.Contract(text)})
	for _, account := range []string{"a", "A", "a", "b"} {
		id := w.submit("pay", account)
		w.runAndExpect("", w.Claim(id))
		w.runAndExpect("", w.Report(id, events.OutcomeUnknown, nil))
		w.wantHeld(account == "b")
	}
}
