package notify

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestCommandsOfItemSelectItsTenant(t *testing.T) {
	item := wire.AttentionItem{Summary: "effectd list failed", Remedy: "effectd retry --cause failed", Choices: []wire.AttentionChoice{
		{Text: "a", Command: "effectd pending"}, {Text: "b", Command: "effectd revoke --resource 'effectd list'"},
		{Text: "c", Command: "effectd pause"}, {Text: "d", Command: "effectd policy apply"}}}
	for tenant, want := range map[events.Tenant]string{
		"main": "effectd list failed; a: effectd pending; b: effectd revoke --resource 'effectd list'; c: effectd pause; d: effectd policy apply. Run: " + item.Remedy,
		"acme": "effectd list failed; a: effectd pending --as acme/approver; b: effectd revoke --as acme/operator --resource 'effectd list'; " +
			"c: effectd pause --as acme/operator; d: effectd policy apply. Run: effectd retry --as acme/operator --cause failed",
	} {
		if got := describeItem(attention.Item{Tenant: tenant, AttentionItem: item}); !strings.HasSuffix(got, want) {
			t.Errorf("text in tenant %s = %q, want it to end with %q", tenant, got, want)
		}
	}
}

func TestNextStepSelectsItsTenant(t *testing.T) {
	got := describeNextStep("acme", &wire.StepVerdict{Latest: "e1", Remedies: []wire.Remedy{{Verb: wire.EffectRetry, Who: events.RoleOperator,
		After: []wire.Prerequisite{wire.AfterResume}, Pause: &wire.PauseScope{}}}}, nil)
	want := "effectd retry --as acme/operator e1; to lift the pause: effectd resume --as acme/operator"
	if !strings.HasSuffix(got, want) || strings.Count(got, "effectd ") != 2 {
		t.Errorf("next step = %q, want only the commands in %q", got, want)
	}
}

func TestNoticesPutTheCorrectionOfADeclineFirst(t *testing.T) {
	const correction = "if a value was wrong, its producer can replace it"
	step := describeNextStep("main", &wire.StepVerdict{Latest: "e1", Attention: "failed", Remedies: []wire.Remedy{
		{Verb: wire.EffectRetry, Who: events.RoleOperator, Replace: true}, {Verb: wire.EffectSubmit, Who: events.RoleProducer, Replace: true}}}, nil)
	if !strings.HasPrefix(step, "\nNext: "+correction) || !strings.HasSuffix(step, "effectd retry --replace e1") {
		t.Errorf("next step = %q, want the correction, and then the retry", step)
	}
	item := wire.AttentionItem{Remedy: "effectd retry --replace", Choices: []wire.AttentionChoice{
		{Text: correction, Verb: wire.EffectSubmit, Replace: true}, {Command: "effectd list", Verb: wire.EffectList}}}
	if got, want := describeItem(attention.Item{AttentionItem: item}), "Run: effectd list"; !strings.HasSuffix(got, want) {
		t.Errorf("text = %q, want it to end with %q", got, want)
	}
}
