package main

import (
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// awkwardNames look like placeholders, format verbs, commands, flags or shell syntax.
var awkwardNames = []string{"PAY-RUN-7", "TASK STEP ID EFFECT", "COMMAND", "100%s", "effectd list", "it's; effectd get --data", "$HOME", "-1", "Mu\u0308ller"}

// splitLikeShell returns the arguments that a shell would pass for the given text.
func splitLikeShell(t *testing.T, text string) []string {
	t.Helper()
	out, err := exec.Command("sh", "-c", `printf '%s\n' `+text).Output()
	if err != nil {
		t.Fatalf("the shell rejects %s: %v", text, err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
}

// printedHint returns what `effectd submit --data /d` prints after err.
func printedHint(t *testing.T, err error) string {
	t.Helper()
	parser, parseErr := newParser(restrictToCommand("submit"))
	if parseErr != nil {
		t.Fatal(parseErr)
	}
	chosen, parseErr := parser.Parse(strings.Fields("submit --data /d -t shop -o pay --run-id r --step s {}"))
	if parseErr != nil {
		t.Fatal(parseErr)
	}
	var printed strings.Builder
	e := &env{process: testProcess{}, command: chosen.Selected(), connectionFlags: inheritedFlags(chosen.Path), out: &printed, err: &printed}
	e.reportError(err)
	_, hint, _ := strings.Cut(printed.String(), "→ ")
	return hint
}

// The hint to retry a step names that step. Any other name would start a second payment.
func TestRetryHintNamesSameStep(t *testing.T) {
	t.Parallel()
	parser, err := newParser(restrictToCommand("submit"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range awkwardNames {
		x := &wire.Effect{EffectID: "E", TaskID: "shop", RunID: events.RunID(name), CausalID: events.CausalID(name), State: wire.StateRefused,
			Reason: events.ReasonExpired, Retryable: true, Advice: wire.AdviceRetry}
		_, flags, _ := strings.Cut(printedHint(t, &wire.Error{Code: wire.Expired, Effect: x}), "--retry ")
		chosen, err := parser.Parse(slices.Concat(strings.Fields("submit -t shop -o pay {}"), splitLikeShell(t, flags)))
		if err != nil {
			t.Fatalf("%q: the hint's flags %s are refused: %v", name, flags, err)
		}
		for _, f := range chosen.Flags() {
			if isName := f.Name == "run-id" || f.Name == "step"; isName && f.Target.String() != name {
				t.Errorf("the hint's --%s = %q, want %q", f.Name, f.Target.String(), name)
			}
		}
	}
}

func TestHintsKeepUsersValues(t *testing.T) {
	t.Parallel()
	for _, name := range awkwardNames {
		task := events.TaskID(name)
		for kind, err := range map[string]error{
			"path":     clierr.Hint(errors.New("failed"), "run: effectd unwrap %s", shellQuote(name)),
			"template": &wire.Error{Code: wire.TaskExists, Effect: &wire.Effect{TaskID: task}},
			"limit":    &wire.Error{Code: wire.LimitExceeded, Limit: &wire.LimitStatus{TaskID: task, TaskLimit: events.TaskLimit{Unit: "effects", Window: "day"}}},
		} {
			hint := printedHint(t, err)
			_, command, _ := strings.Cut(hint, ": effectd ")
			if args := splitLikeShell(t, command); !slices.Contains(args, name) {
				t.Errorf("%s: the hint's arguments = %q, want them to include %q", kind, args, name)
			}
		}
	}
}
