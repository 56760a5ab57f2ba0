package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// Replaying the log up to a given position produces the same results that the node returned when it
// was at that position. This is true whether or not the node is still running.
func TestAsOfMatchesLiveReplies(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	node := serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	submit := func(id, payload string) wire.Effect {
		t.Helper()
		return decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", id, "--wait", "terminal", "--timeout", "20s", payload).want(t, 0))
	}
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	first := submit("1", `{"account":"alice","amount":100}`)
	then := decodeJSON[wire.List[wire.Effect]](t, do("list", "--json").want(t, 0))
	at := then.Position.String()
	shop := decodeJSON[wire.Task](t, do("task", "get", "shop", "--json").want(t, 0))
	tree := decodeJSON[wire.List[wire.Task]](t, do("task", "tree", "--json").want(t, 0))
	second := submit("2", `{"account":"bob","amount":200}`)
	for _, name := range []string{string(second.IdempotencyKey), string(second.IntentSHA256)} {
		if x := decodeJSON[wire.Effect](t, do("get", name, "--json").want(t, 0)); x.EffectID != second.EffectID {
			t.Errorf("%s is %+v", name, x)
		}
		do("get", name, "--as", "producer").want(t, 0)
	}
	do("get", "ek_none").want(t, 1).wantStderr(t, "unknown_effect")
	do("task", "close", "shop").want(t, 0)

	look := func(t *testing.T) {
		if l := decodeJSON[wire.List[wire.Effect]](t, do("list", "--json", "--as-of", at).want(t, 0)); !cmp.Equal(l, then) {
			t.Error(cmp.Diff(then, l))
		}
		if x := decodeJSON[wire.Effect](t, do("get", string(first.EffectID), "--json", "--as-of", at).want(t, 0)); !cmp.Equal(x, then.Items[0]) {
			t.Error(cmp.Diff(then.Items[0], x))
		}
		if x := decodeJSON[wire.Task](t, do("task", "get", "shop", "--json", "--as-of", at).want(t, 0)); !cmp.Equal(x, shop) {
			t.Error(cmp.Diff(shop, x))
		}
		if l := decodeJSON[wire.List[wire.Task]](t, do("task", "tree", "--json", "--as-of", at).want(t, 0)); !cmp.Equal(l, tree) {
			t.Error(cmp.Diff(tree, l))
		}
		do("task", "tree", "none", "--as-of", at).want(t, 1).wantStderr(t, "unknown_task")
		do("get", "--run-id", "r", "--causal-id", "2", "--as-of", at).want(t, 1).wantStderr(t, "unknown_effect")
		r := decodeJSON[wire.Replay](t, do("replay", "--json", "--until", at).want(t, 0))
		if r.Position != then.Position || len(r.Effects) != 1 || r.States[wire.StateSettled] != 1 || r.Policy.Revision != 1 || len(r.Users) != 5 || len(r.Operations) != 1 {
			t.Errorf("%+v", r)
		}
		d := decodeJSON[wire.Difference](t, do("diff", at, "--json").want(t, 0))
		if len(d.Effects) != 1 || d.Effects[0].Was != nil || d.Effects[0].Is.EffectID != second.EffectID || len(d.Tasks) != 1 || d.Tasks[0].Is.Closed == nil {
			t.Errorf("%+v", d)
		}
		history := do("history", "--run-id", "r", "--causal-id", "1").want(t, 0)
		if !containsInOrder(history.out, "prepared", "admitted", "dispatched", "settled") {
			t.Error(history.out)
		}
		// The effect can also be looked up by the identifiers that services and receipts use.
		for _, name := range []string{string(first.IdempotencyKey), string(first.IntentSHA256)} {
			if x := decodeJSON[wire.Effect](t, do("get", name, "--json", "--as-of", at).want(t, 0)); !cmp.Equal(x, then.Items[0]) {
				t.Error(name, cmp.Diff(then.Items[0], x))
			}
			if h := do("history", name).want(t, 0); h.out != history.out {
				t.Errorf("%s:\n%s", name, h.out)
			}
		}
		do("replay", "--until", "9999").want(t, 1).wantStderr(t, "the log ends at")
		do("replay", "--until", "soon").want(t, 2)
		do("diff", "5", "3").want(t, 2).wantStderr(t, "earlier")
		if r := do("replay", "--until", "2001-01-01T00:00:00Z").want(t, 0); !strings.Contains(r.out, "no entries before that point") {
			t.Error(r.out)
		}
	}
	t.Run("running", look)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	t.Run("stopped", look)
	do("history", "none").want(t, 1).wantStderr(t, "unknown_effect")

	policy := func(text string) string {
		file := filepath.Join(t.TempDir(), "other.cedar")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	r := decodeJSON[wire.Retrial](t, do("replay", "--json", "--policy", policy(`
		permit (principal, action == Action::"commit", resource) when { context.payload.amount < 200 };
		@id("ask") permit (principal, action == Action::"request_approval", resource);`)).want(t, 0))
	if r.Judged != 2 || len(r.Otherwise) != 1 || r.Otherwise[0].Effect.EffectID != second.EffectID || !slices.Equal(r.Otherwise[0].Other.Determining, []string{"ask"}) {
		t.Errorf("%+v", r)
	}
	failing := policy(`permit (principal, action, resource);
		@id("huge") forbid (principal, action, resource) when { context.payload.amount * 9223372036854775807 > 5 };`)
	if r := decodeJSON[wire.Retrial](t, do("replay", "--json", "--policy", failing).want(t, 0)); len(r.Errors) != 1 || r.Errors[0].Policy != "huge" || r.Errors[0].Says == "" {
		t.Errorf("evaluation errors: %+v", r.Errors)
	}
	do("replay", "--policy", failing).want(t, 0).wantStdout(t, "warning: huge cannot be evaluated: ")
	do("replay", "--policy", policy(`permit (`)).want(t, 1).wantStderr(t, "other.cedar")
	do("replay", "--policy", policy(`permit (principal, action, resource) when { context.payload.price == 1 };`)).want(t, 1).wantStderr(t, "price", "account, amount")
}

// If the log is damaged, `replay` shows the state just before the damaged entry and then reports
// the damage. A replay that stops before that entry succeeds.
func TestReplayOfDamagedLog(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	serve(t, dir).signalAndWait(t, syscall.SIGTERM)
	flipBit(t, logBlockFile(t, dir), "policy-changed")
	r := effectd(t, "replay", "--json", "--data", dir).want(t, 4).wantStderr(t, "ledger_untrusted", "effectd verify")
	whole := decodeJSON[wire.Replay](t, r)
	if whole.Damage == nil || whole.Damage.Seq != whole.Position.Seq+1 || len(whole.Users) != 5 || whole.Policy.Revision != 0 {
		t.Errorf("%s", r.out)
	}
	before := decodeJSON[wire.Replay](t, effectd(t, "replay", "--json", "--until", whole.Position.String(), "--data", dir).want(t, 0))
	if before.Damage != nil || before.Digest != whole.Digest || before.Position == (events.Position{}) {
		t.Errorf("%+v", before)
	}
	effectd(t, "diff", "1", "--data", dir).want(t, 4)
}

// If a projection goes wrong at a particular entry, bisection finds that entry, whether the
// projection is compared with the log or with another node's projection. Rebuilding the projection
// then repairs it.
func TestBisectFindsProjectionDamage(t *testing.T) {
	t.Parallel()
	dir, whole := newLedgerDir(t), filepath.Join(t.TempDir(), "whole")
	node := serve(t, dir)
	for _, id := range []string{"a", "b", "c"} {
		effectd(t, "task", "open", id, "-b", "usd_cents=10", "--data", dir).want(t, 0)
	}
	node.signalAndWait(t, syscall.SIGTERM)
	if err := os.CopyFS(whole, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	wrong := corruptProjection(t, dir, "b")
	effectd(t, "diff", "--projection", "--data", whole).want(t, 0)
	effectd(t, "doctor", "--bisect", "--data", whole).want(t, 0)
	empty := newLedgerDir(t)
	if err := mustGet(projector.Open(mustGet(home.Open(empty, ""))(t).ProjectionDir(), projector.Options{}))(t).Close(); err != nil {
		t.Fatal(err)
	}
	effectd(t, "doctor", "--bisect", "--data", empty, whole).want(t, 0).wantStdout(t, "warning", "nothing was compared, because the projection has")
	effectd(t, "doctor", "--bisect", "--data", whole, empty).want(t, 0).wantStdout(t, "nothing was compared", empty)
	if r := effectd(t, "diff", "--projection", "--data", dir).want(t, 1); !strings.Contains(r.out, "main/b") || strings.Contains(r.out, "main/a") {
		t.Error(r.out)
	}
	for _, args := range [][]string{{"--data", dir}, {"--data", dir, whole}, {"--data", whole, dir}} {
		r := effectd(t, append([]string{"doctor", "--bisect"}, args...)...).want(t, 1)
		if !strings.Contains(r.out, fmt.Sprintf("at entry %d: task-opened", wrong)) {
			t.Errorf("want entry %d: %s", wrong, r.out)
		}
	}
	effectd(t, "rebuild", "--data", dir).want(t, 0)
	effectd(t, "doctor", "--bisect", "--data", dir, whole).want(t, 0)
	effectd(t, "diff", "--projection", "--data", dir).want(t, 0)
}

// corruptProjection rebuilds a stopped node's projection with the given task's budget doubled. It
// returns the sequence number of the log entry that opened the task.
func corruptProjection(t *testing.T, dir string, task events.TaskID) (seq uint64) {
	t.Helper()
	log, closeLog, err := offline.OpenLog(t.Context(), embedded.Options{Data: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog()
	entries, err := log.Read(t.Context(), 1, 0)
	if err != nil {
		t.Fatal(err)
	}
	place := filepath.Join(dir, "projection")
	if err := projector.Reset(place, projector.Options{}); err != nil {
		t.Fatal(err)
	}
	p, err := projector.Open(place, projector.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if d, ok := e.Events[0].Data.(events.TaskOpened); ok && e.Events[0].TaskID == task {
			seq = e.Seq
			e.Events = slices.Clone(e.Events)
			d.Budgets = events.Amounts{"usd_cents": 20, "effects": 1000}
			e.Events[0].Data = d
		}
		if err := p.Apply(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(); err != nil || seq == 0 {
		t.Fatalf("entry %d: %v", seq, err)
	}
	return seq
}
