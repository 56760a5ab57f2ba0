package e2e

import (
	"errors"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/effects"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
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
	e, printed := newEnvOf(t, strings.Fields("submit --data /d -t shop -o pay --run-id r --step s {}")...)
	e.ReportError(err)
	_, hint, _ := strings.Cut(printed.String(), "→ ")
	return hint
}

// The hint to retry a step names that step. Any other name would start a second payment.
func TestRetryHintNamesSameStep(t *testing.T) {
	t.Parallel()
	parser, err := root.NewParser(root.RestrictToCommand("submit"))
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
			"path":     clierr.Hint(errors.New("failed"), "run: effectd unwrap %s", hint.Quote(name)),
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

// Without the flags, such a command would resume or upgrade another ledger.
func TestLedgersWordsAboutAnEffectNameItsLedger(t *testing.T) {
	t.Parallel()
	e, printed := newEnvOf(t, strings.Fields("get E --data /d")...)
	p := e.NewPage(e.Out)
	effects.Print(p, &wire.Effect{EffectID: "E", State: wire.StateAdmitted, Resource: "effectd pause",
		HeldBy: wire.HeldByFailing, HeldDetail: "effectd resume --operation sms ends their holds",
		AdmitError: &wire.AdmitError{Code: wire.Unsupported, Message: "run effectd ledger upgrade"}}, time.Time{})
	p.Flush()
	for _, want := range []string{"effectd resume --data /d --operation sms", "effectd ledger upgrade --data /d", "effectd pause\n"} {
		if !strings.Contains(printed.String(), want) {
			t.Errorf("the effect is shown as\n%s\nwant %q in it", printed, want)
		}
	}
}

// A command that is suggested in a hint inherits the current command's connection flags, but only
// those that it accepts.
func TestHintsInheritConnectionFlags(t *testing.T) {
	t.Parallel()
	parser, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(newLedgerDir(t), "keys", "operator.nk")
	producer := filepath.Join(filepath.Dir(key), "producer.nk")
	remote := " --nats nats://h --nkey "
	for _, c := range []struct{ args, says, want string }{
		{"list", "effectd get X", "effectd get X"},
		{"list --data /d", "see: effectd get X --wait terminal", "see: effectd get --data /d X --wait terminal"},
		{"list --data /d", "is it running? effectd serve, effectd doctor", "is it running? effectd serve --data /d, effectd doctor --data /d"},
		{"list --data /d", "effectd task get T; effectd user list", "effectd task get --data /d T; effectd user list --data /d"},
		{"list --data /d", "effectd serve --data /e", "effectd serve --data /e"},
		{"list --data /d", "effectd get --help; effectd keys shows it; effectd version", "effectd get --help; effectd keys --data /d shows it; effectd version"},
		{"list --data /d", "+ # effectd policy apply\neffectd policy apply", "+ # effectd policy apply\neffectd policy apply --data /d"},
		{"list --data /d", "the step's run: effectd get --run-id 'effectd list' --step 'it'\\''s; effectd get --data'", "the step's run: effectd get --data /d --run-id 'effectd list' --step 'it'\\''s; effectd get --data'"},
		{"list --data /d", "effectd get --run-id a--data --step b", "effectd get --data /d --run-id a--data --step b"},
		{"list --data /d", "effectd recover --config /etc/effectd --data /e", "effectd recover --config /etc/effectd --data /e"},
		{"list --data /d --as anna", "effectd get X; effectd reconcile X", "effectd get --data /d --as anna X; effectd reconcile --data /d X"},
		{"submit --as main/bob -t t -o o 1", "effectd admit X; effectd approve X", "effectd admit --as main/bob X; effectd approve X"},
		{"submit -t t -o o 1" + remote + producer, "effectd admit X; effectd approve X", "effectd admit" + remote + producer + " X; effectd approve" + remote + "FILE X"},
		{"get x" + remote + key, "effectd reconcile X; effectd serve; effectd doctor", "effectd reconcile" + remote + key + " X; effectd serve; effectd doctor"},
		{"get x --api-url http://h --api-token-file " + key, "effectd settle X", "effectd settle --api-url http://h --api-token-file FILE --nkey FILE X"},
		{"list --api-url http://h --api-token-file " + key, "effectd list", "effectd list --api-url http://h --api-token-file " + key},
		{"doctor --data /d --config /c", "effectd serve; effectd user list", "effectd serve --data /d --config /c; effectd user list --data /d"},
	} {
		chosen, err := parser.Parse(strings.Fields(c.args))
		if err != nil {
			t.Fatalf("%s: %v", c.args, err)
		}
		e := &cli.Env{FindCommand: root.ParseCommand}
		e.SetCommand(chosen)
		if got := e.AddInheritedFlags(c.says); got != c.want {
			t.Errorf("%s: %q\nwant %q", c.args, got, c.want)
		}
	}
	chosen, err := parser.Parse([]string{"list", "--data", "/a b"})
	if err != nil {
		t.Fatal(err)
	}
	e := &cli.Env{FindCommand: root.ParseCommand}
	e.SetCommand(chosen)
	if got := e.AddInheritedFlags("effectd list"); got != "effectd list --data '/a b'" {
		t.Error(got)
	}
}
