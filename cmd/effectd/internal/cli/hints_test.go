package cli

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// If an effect may have happened, or could still happen, no hint suggests submitting it again as a
// new step.
func TestHintsNeverSuggestDuplicatingAnEffect(t *testing.T) {
	t.Parallel()
	for code := range wire.Codes() {
		for _, x := range []wire.Effect{
			{State: wire.StateAdmitted, Advice: wire.AdviceWait},
			{State: wire.StateDispatched, Advice: wire.AdviceWait},
			{State: wire.StateUnknown},
			{State: wire.StateSettled, Outcome: events.OutcomeSucceeded, Advice: wire.AdviceDone},
			{State: wire.StateSettled, Outcome: events.OutcomePartial},
			{State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Operation: "charge", StepInDoubt: true},
			{State: wire.StateRefused, Reason: events.ReasonExpired, Operation: "charge", StepInDoubt: true},
			{State: wire.StateRefused, Advice: wire.AdviceStop}, // collected
		} {
			x.EffectID, x.TaskID = "E", "shop"
			says := subject{env: new(Env)}.adviceForRefusal(&wire.Error{Code: code, Effect: &x})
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
		if got := new(Env).EffectHint(&x); !strings.Contains(got, "do not also retry") {
			t.Errorf("hint after %s = %q, want a warning against a retry", reason, got)
		}
	}
}

func TestHintDependsOnAttemptOutcome(t *testing.T) {
	t.Parallel()
	retry := &wire.StepVerdict{Remedies: []wire.Remedy{{Who: events.RoleProducer, Verb: wire.EffectSubmit, Retry: true}}}
	for want, x := range map[string]wire.Effect{
		"--retry --run-id r --step 'a#1'": {State: wire.StateRefused, Advice: wire.AdviceRetry, Retryable: true, CausalID: "a#1#2", RetryNumber: 2},
		"--retry --run-id r --step 'a#2'": {State: wire.StateRefused, Advice: wire.AdviceRetry, Retryable: true, CausalID: "a#2", Verdict: retry},
		"wait 1.5 s":                      {State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Advice: wire.AdviceRetry, Retryable: true, RetryAfterMS: 1500, Verdict: retry},
		"effectd get LATER":               {State: wire.StateRefused, LatestAttempt: "LATER"},
		"may have happened":               {State: wire.StateRefused, Reason: events.ReasonContradicted},
	} {
		x.RunID = "r"
		for code := range EffectStateCodes {
			if got := (subject{env: new(Env)}).adviceForRefusal(&wire.Error{Code: code, Effect: &x}); !strings.Contains(got, want) || strings.Contains(got, "new --step") {
				t.Errorf("%s: got %q, want %q", code, got, want)
			}
		}
	}
}

func TestHintOffersAReissueOnlyIfItDiffersFromARetry(t *testing.T) {
	t.Parallel()
	for version, want := range map[int64]bool{0: false, 2: true} {
		x := wire.Effect{EffectID: "E", Advice: wire.AdviceRetry, Verdict: &wire.StepVerdict{Latest: "E", Remedies: []wire.Remedy{
			{Who: events.RoleOperator, Verb: wire.EffectRetry}, {Who: events.RoleOperator, Verb: wire.EffectRetry, Replace: true, Version: version}}}}
		if got := new(Env).EffectHint(&x); strings.Contains(got, "effectd retry E --replace") != want {
			t.Errorf("hint with version %d = %q, want --replace: %t", version, got, want)
		}
	}
}

func TestCorrectionComesFirstOnlyAfterARefusalByTheService(t *testing.T) {
	t.Parallel()
	for reason, want := range map[events.Reason]wire.Verb{events.ReasonClassified: wire.EffectSubmit, events.ReasonReconciled: wire.EffectRetry} {
		x := wire.Effect{EffectID: "E", Reason: reason, Verdict: &wire.StepVerdict{Latest: "E", Attention: wire.AttentionRejected,
			Remedies: []wire.Remedy{{Verb: wire.EffectRetry, Replace: true}, {Verb: wire.EffectSubmit, Replace: true}, {Verb: wire.EffectDismiss}}}}
		if got := Remedies(&x); len(got) != 3 || got[0].Verb != want {
			t.Errorf("remedies after %s = %+v, want all three, with %s first", reason, got, want)
		}
	}
}

func TestHintNamesOnlyTheCommandsOfTheVerdict(t *testing.T) {
	t.Parallel()
	x := wire.Effect{EffectID: "E", State: wire.StateSettled, Outcome: events.OutcomeNoEffect, Advice: wire.AdviceRetry, Retryable: true, Replaceable: true}
	for _, x.Verdict = range []*wire.StepVerdict{nil, {Latest: "E"}} {
		if got := new(Env).EffectHint(&x); strings.Contains(got, "effectd retry") || strings.Contains(got, "effectd submit") {
			t.Errorf("hint = %q, want no command", got)
		}
	}
	x.ByCaller, x.Verdict.Remedies = true, []wire.Remedy{{Who: events.RoleOperator, Verb: wire.EffectRetry, Replace: true}}
	if got, want := new(Env).EffectHint(&x), words.FreesKey+": effectd retry E --replace"; !strings.Contains(got, want) {
		t.Errorf("hint = %q, want it to contain %q", got, want)
	}
}

func TestMissingObjectIsNamedBeforeNewsOfTheOldRequest(t *testing.T) {
	refusal := wire.FieldError(wire.UnknownTask, "task_id", "no such task; effect E was not replaced")
	got, want := subject{task: "hr"}.addMissingObjectName(refusal, true).Message, "hr: no such task; effect E was not replaced"
	if got != want {
		t.Errorf("message = %q, want %q", got, want)
	}
}
