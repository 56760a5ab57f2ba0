package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// If an effect may have happened, or could still happen, no hint suggests submitting it again as a
// new step.
func TestHintsNeverSuggestDuplicatingAnEffect(t *testing.T) {
	t.Parallel()
	for code := range adviceByCode {
		for _, x := range []wire.Effect{
			{State: wire.StateAdmitted},
			{State: wire.StateDispatched},
			{State: wire.StateUnknown},
			{State: wire.StateSettled, Outcome: events.OutcomeSucceeded},
			{State: wire.StateSettled, Outcome: events.OutcomePartial},
			{State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Operation: "charge", StepInDoubt: true},
			{State: wire.StateRefused, Reason: events.ReasonExpired, Operation: "charge", StepInDoubt: true},
			{State: wire.StateRefused}, // collected
		} {
			x.EffectID, x.TaskID = "E", "shop"
			says := placeholders{}.adviceForRefusal(&wire.Error{Code: code, Effect: &x})
			for _, leads := range []string{"another --", "another run", "new step", "open another", "open a new", "new --"} {
				if strings.Contains(says, leads) {
					t.Errorf("%s for an effect that is %s %s: %s", code, x.State, x.Outcome, says)
				}
			}
		}
	}
}

// A step whose task has ended can still be retried under another task, which would pay it twice.
func TestNewStepHintWarnsAgainstARetry(t *testing.T) {
	t.Parallel()
	for _, reason := range []events.Reason{events.ReasonExpired, events.ReasonNotSent, events.ReasonClassified} {
		x := wire.Effect{State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Reason: reason, Advice: wire.AdviceNewStep}
		if got := adviceHint(&x); !strings.Contains(got, "do not also retry") {
			t.Errorf("hint after %s = %q, want a warning against a retry", reason, got)
		}
	}
}

// A not-found error includes the name of the missing object, and the command in its hint can be run
// exactly as printed.
func TestHintsIncludeCommandArguments(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	const payload = `{"account":"alice","amount":10}`
	do("submit", "-t", "shpo", "-o", "charge", payload).want(t, 1).wantStderr(t, "no such task: shpo", "effectd task open shpo --holder main/producer")
	do("task", "open", "shop", "-b", "usd_cent=1000", "--holder", "main/producer").want(t, 0).wantStderr(t, "no operation uses the unit usd_cent; the "+
		"units in use are: effects, usd_cents")
	do("task", "open", "idle", "-b", "usd_cents=1000").want(t, 0).wantStderr(t, "none of its holders is a producer", "--holder")
	do("task", "open", "lost", "-b", "usd_cents=1000", "--holder", "main/prodcuer").want(t, 0).wantStderr(t, "none of its holders is a producer")
	if r := do("task", "open", "used", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0); strings.Contains(r.err, "warning") {
		t.Error(r.err)
	}
	do("task", "open", "shop", "-b", "usd_cents=1000").want(t, 1).wantStderr(t, "task_exists", "effectd task get shop\n")
	do("submit", "-t", "shop", "-o", "chrage", payload).want(t, 1).wantStderr(t, "no such operation or version is registered: chrage")
	do("submit", "-t", "shop", "-o", "charge", "--version", "7", payload).want(t, 1).wantStderr(t, "is registered: charge v7")
	do("task", "open", "child", "--parent", "shpo").want(t, 1).wantStderr(t, "no such task: shpo", "effectd task open shpo")
	do("submit", "-t", "shop", "-o", "charge", payload).want(t, 1).wantStderr(t, "budget_exceeded", "effectd task get shop")
	do("task", "open", "capped", "-b", "usd_cents=1000", "--exposure", "usd_cents=5", "--holder", "main/producer").want(t, 0)
	do("submit", "-t", "capped", "-o", "charge", payload).want(t, 1).wantStderr(t, "effectd task amend capped --exposure usd_cents=N")
	do("get", "01MACRQ6YRCKG007VVH39X6ZKA").want(t, 1).wantStderr(t, "no such effect: 01MACRQ6YRCKG007VVH39X6ZKA")
	do("get", "--run-id", "r 1", "--causal-id", "c").want(t, 1).wantStderr(t, "no such effect: --run-id 'r 1' --step c")
	do("task", "get", "nothing").want(t, 1).wantStderr(t, "no such task: nothing")
	do("run", "get", "never").want(t, 1).wantStderr(t, "no such run: never")
	do("get", "01MACRQ6YRCKG007VVH39X6ZKA", "--min-position", "last").want(t, 1).wantStderr(t, "effectd get --help")
}

// Hints still direct the user to an effect whose outcome is unknown, even after its run has been
// canceled or its task has been closed. If a request is repeated with different arguments, the hint
// suggests inspecting the existing object.
func TestHintsAfterRunIsCanceledOrTaskIsClosed(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	again := payments.Contract(service.URL) + "  resubmit_same_key: true\n"
	if err := os.WriteFile(filepath.Join(dir, "operations", "charge.yaml"), []byte(again), 0o600); err != nil {
		t.Fatal(err)
	}
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	submit := func(run string) cmdResult {
		t.Helper()
		return do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", run, "--causal-id", "1", "--expires", "5m", "--wait", "terminal", `{"account":"alice","amount":10}`)
	}
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	lost := map[string]string{}
	for _, run := range []string{"a", "b"} {
		service.LoseNext()
		lost[run] = string(decodeJSON[wire.Effect](t, submit(run).want(t, 3)).EffectID)
	}
	// Running the same command again sends an identical request, even if the expiry is given as a
	// duration.
	if e := decodeJSON[wire.Effect](t, submit("a").want(t, 3)); string(e.EffectID) != lost["a"] || !e.Repeat {
		t.Errorf("the repeated command created another effect: %+v", e)
	}
	open := []string{"task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer"}
	if again := decodeJSON[wire.Task](t, do(append(open, "--json")...).want(t, 0)); !again.Repeat {
		t.Error("the repeated command is not marked as a repeat")
	}
	do(append(open, "--expires", "8h")...).want(t, 1).wantStderr(t, "task_exists", "effectd task get")
	do("submit", "-t", "shop", "-o", "charge", "--run-id", "a", "--causal-id", "1", `{"account":"alice","amount":10}`).want(t, 1).wantStderr(t, "binding_mismatch", "may have happened", "effectd get "+lost["a"])
	do("run", "cancel", "a").want(t, 0)
	do("reconcile", "--method", "resubmit_same_key", lost["a"]).want(t, 3).wantStderr(t, "run_cancelled", "do not submit it as a new request", "effectd reconcile "+lost["a"])
	do("task", "close", "shop").want(t, 0)
	do("reconcile", "--method", "resubmit_same_key", lost["b"]).want(t, 3).wantStderr(t, "task_closed", "do not submit it as a new request", "effectd reconcile "+lost["b"])
}
