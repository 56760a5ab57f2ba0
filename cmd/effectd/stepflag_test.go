package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestEveryStepFlagHasCausalIDAlias(t *testing.T) {
	t.Parallel()
	parser, err := newParser(&cli{})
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
	if got := completions(parser.Model.Node, []string{"get", "--causal-id", "c", "--ste"}); len(got) > 0 {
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
