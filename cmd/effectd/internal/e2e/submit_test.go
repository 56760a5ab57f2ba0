package e2e

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/effects"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If an effect needs approval, `submit` tells the user immediately instead of waiting silently. If
// an effect did not happen, `submit` explains how to retry it.
func TestSubmitPrintsNextStep(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	writeFileInDir(t, dir, "policy.cedar", `permit (principal, action, resource); forbid (principal, action == Action::"commit", resource) when { context.max_cost.usd_cents > 1000 };`)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "-b", "usd_cents=10000", "--holder", "main/producer").want(t, 0)
	submit := func(id, payload string) []string {
		return []string{"submit", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", id, "--wait", "terminal", "--timeout", waitTimeout.String(), "--data", dir, payload}
	}

	asks := invocation{}.startInBackground(t, strings.NewReader(""), discardCloser{io.Discard}, submit("large", `{"account":"alice","amount":1500}`)...)
	eventually(t, "submit prints a note", func() bool { return asks.errs.String() != "" })
	said := asks.errs.String()
	if !strings.Contains(said, "waiting for approval") {
		t.Fatalf("stderr: %q", said)
	}
	do("approve", regexp.MustCompile(`[0-9A-Z]{26}`).FindString(said), "--yes").want(t, 0)
	if code := asks.wait(t); code != 0 || asks.errs.String() != said {
		t.Errorf("exit code %d, stderr: %s", code, asks.errs)
	}

	if err := os.Remove(filepath.Join(dir, "secrets", payments.Token)); err != nil {
		t.Fatal(err)
	}
	effectd(t, submit("small", `{"account":"alice","amount":15}`)...).want(t, 1).wantStdout(t, "no_effect").wantStderr(t, "did not happen", "--retry --run-id r --step small")
}

type discardCloser struct{ io.Writer }

func (discardCloser) Close() error { return nil }

func TestWaitFailsForEffectThatWasNotAdmitted(t *testing.T) {
	x := &wire.Effect{State: wire.StatePermitted, AdmitError: &wire.AdmitError{Code: wire.BudgetExceeded}}
	if err := effects.OutcomeExitCode(x); !errors.Is(err, cli.ExitRefused) {
		t.Errorf("exit code = %v, want %v", err, cli.ExitRefused)
	}
}

// A task or a request can require that an operation provide certain guarantees. These requirements
// appear in the commands' output.
func TestRequiredGuaranteesAreEnforcedAndShown(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	writeFileInDir(t, dir, "operations/note.yaml", plainNoteContract)
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	ops := map[events.OperationName]wire.Operation{}
	for _, o := range decodeJSON[wire.List[wire.Operation]](t, do("operation", "list", "--json").want(t, 0)).Items {
		ops[o.Name] = o
	}
	for _, g := range events.Guarantees() {
		if _, says := ops["note"].Supports[string(g)]; !says || len(ops["note"].Supports) != len(events.Guarantees()) {
			t.Errorf("note supports %v, want one entry for each guarantee, including %s", ops["note"].Supports, g)
		}
	}
	if !ops["charge"].Supports["query"] || ops["note"].Supports["query"] {
		t.Errorf("charge supports %v and note supports %v, want query only for charge", ops["charge"].Supports, ops["note"].Supports)
	}
	if r := do("operation", "list").want(t, 0); !containsInOrder(r.out, "GUARANTEES", "charge v1", "query") {
		t.Errorf("want the operations with their guarantees:\n%s", r.out)
	}

	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--require", "quest").want(t, 1).wantStderr(t, "must be one of", "query")
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--require", "query").want(t, 0)
	do("task", "open", "part", "--parent", "shop", "--as", "producer", "-b", "usd_cents=100").want(t, 0)
	if r := do("task", "get", "shop").want(t, 0); !containsInOrder(r.out, "requires", "query") {
		t.Errorf("want the task to require query:\n%s", r.out)
	}
	if r := do("task", "tree").want(t, 0); !strings.Contains(r.out, "shop (requires query)") {
		t.Errorf("want the tree to show that shop requires query:\n%s", r.out)
	}
	do("submit", "-t", "part", "-o", "note", `{"text":"x"}`).want(t, 1).wantStderr(t, "unsupported", "note v1 does not guarantee query (required by task shop)")
	do("submit", "-t", "part", "-o", "charge", "--require", "preview", "--require", "audit", `{"account":"a","amount":5}`).want(t, 1).wantStderr(t, "audit, preview")
	e := decodeJSON[wire.Effect](t, do("prepare", "-t", "part", "-o", "charge", "--require", "finite_cost", "--json", `{"account":"a","amount":5}`).want(t, 0))
	if len(e.Require) != 2 {
		t.Errorf("required guarantees = %v, want 2", e.Require)
	}
	if r := do("history", string(e.EffectID)).want(t, 0); !strings.Contains(r.out, "requires finite_cost, query") {
		t.Errorf("want the history to show the required guarantees:\n%s", r.out)
	}
	do("verify").want(t, 0)

	writeFileInDir(t, dir, "policy.cedar", `permit (principal, action, resource) when { context.supports.contains("query") };`)
	do("policy", "apply").want(t, 0)
	do("task", "open", "free", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	do("submit", "-t", "free", "-o", "note", `{"text":"x"}`).want(t, 1).wantStderr(t, "policy_denied")
	do("submit", "-t", "free", "-o", "charge", `{"account":"a","amount":5}`).want(t, 0)
	do("verify").want(t, 0)
}

func TestEveryStepFlagHasCausalIDAlias(t *testing.T) {
	t.Parallel()
	parser, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, command := range parser.Model.Leaves(true) {
		for _, flag := range command.Flags {
			if flag.Name != "step" {
				continue
			}
			found++
			if !slices.Contains(flag.Aliases, "causal-id") {
				t.Errorf("%s does not accept --causal-id", command.Path())
			}
			effectd(t, append(strings.Fields(command.Path()), "--help")...).want(t, 0).wantStdout(t, "--step")
		}
	}
	if found == 0 {
		t.Error("no command has --step")
	}
	if got := root.Completions(parser.Model.Node, []string{"get", "--causal-id", "c", "--ste"}); len(got) > 0 {
		t.Errorf("completion offers %v after --causal-id", got)
	}
}

func TestStepAndCausalIDReferToSameEffect(t *testing.T) {
	t.Parallel()
	dir := newExampleLedgerDir(t)
	serve(t, dir)
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--json", "--data", dir)...).want(t, 0)
	}
	do("task", "open", "press", "-b", "notes=3", "--holder", "main/producer")
	submit := []string{"submit", "-t", "press", "-o", "note", `{"name":"a","text":"b"}`, "--run-id", "r"}
	first := decodeJSON[wire.Effect](t, do(append(submit, "--step", "c")...))
	for _, args := range [][]string{append(submit, "--causal-id", "c"), {"get", "--run-id", "r", "--step=c"}} {
		if got := decodeJSON[wire.Effect](t, do(args...)); got.EffectID != first.EffectID || got.CausalID != "c" {
			t.Errorf("%v: got effect %s with step %s, want %s with step c", args, got.EffectID, got.CausalID, first.EffectID)
		}
	}
}

func TestUnansweredRequestIsQueuedAgain(t *testing.T) {
	t.Parallel()
	for reopensAfter, want := range map[time.Duration]error{20 * time.Second: nil, time.Hour: client.ErrNoAnswer} {
		tiertest.Bubble(t, func(t *testing.T) {
			began := time.Now()
			_, err := effects.QueueUntilAnswered(t.Context(), func(ctx context.Context, _ wire.SubmitRequest) (wire.Queued, error) {
				switch age := time.Since(began); {
				case age == 0:
					<-ctx.Done()
					return wire.Queued{}, client.ErrNoAnswer
				case age < reopensAfter:
					return wire.Queued{}, client.ErrNoIntake
				}
				return wire.Queued{}, nil
			}, wire.SubmitRequest{})
			if !errors.Is(err, want) {
				t.Errorf("queue that reopens after %v: error = %v, want %v", reopensAfter, err, want)
			}
		})
	}
}
