package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// Each question gives the same answer from a checkpoint, from the log, and after the checkpoint is damaged.
func TestPastStartsFromCheckpoint(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	submit := func(step string) wire.Effect {
		t.Helper()
		return decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--step", step, "--wait", "terminal",
			`{"account":"alice","amount":100}`).want(t, 0))
	}
	node := serve(t, dir)
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	first := submit("1")
	node.signalAndWait(t, syscall.SIGTERM)
	p, err := projector.Open(filepath.Join(dir, "projection"), projector.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	note := "checkpoint at position " + p.State().Head().Last.String()
	p.Close()
	serve(t, dir)
	from, at := submit("2").Position.String(), submit("3").Position.String()

	questions := [][]string{{"get", string(first.EffectID), "--as-of", at}, {"list", "--json", "--as-of", at}, {"task", "get", "shop", "--as-of", at},
		{"task", "tree", "--as-of", at}, {"policy", "show", "--as-of", at}, {"diff", from, at}, {"diff", from, at, "--json"}}
	var answers []string
	for _, q := range questions {
		whole := do(append(q, "--from-log")...).want(t, 0)
		if strings.Contains(whole.err, "checkpoint") {
			t.Errorf("%v --from-log printed %q, want no checkpoint", q, whole.err)
		}
		if got := do(q...).want(t, 0).wantStderr(t, note).out; got != whole.out {
			t.Errorf("%v =\n%s\nwant\n%s", q, got, whole.out)
		}
		answers = append(answers, whole.out)
	}

	tables, _ := filepath.Glob(filepath.Join(dir, "projection", projector.CheckpointDir, "*", "*.sst"))
	for _, table := range tables {
		body, _ := os.ReadFile(table)
		os.Remove(table) // the node still uses this file
		os.WriteFile(table, make([]byte, len(body)), 0o600)
	}
	for i, q := range questions {
		if got := do(q...).want(t, 0).wantStderr(t, "a checkpoint cannot be used").out; got != answers[i] {
			t.Errorf("after the damage, %v =\n%s\nwant\n%s", q, got, answers[i])
		}
	}
}
