package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAlreadySentKeysFromTheCommandLine(t *testing.T) {
	t.Parallel()
	dir, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "sent.txt")
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	confirm := func(first string, flags ...string) {
		t.Helper()
		out := strings.TrimSpace(do(append([]string{"ledger", "confirm-place"}, flags...)...).want(t, 0).out)
		if opening, _, _ := strings.Cut(out, "\n\n"); !strings.HasPrefix(out, first) || !strings.HasSuffix(out, opening) {
			t.Errorf("confirm-place %v printed\n%s\nwant %q at the start and at the end", flags, out, first)
		}
	}
	submit := func(step, name, want string) {
		t.Helper()
		r := do("submit", "-t", "t", "-o", "note", "--run-id", "r", "--step", step, "--wait", "terminal", "--json", `{"name":"`+name+`","text":"x"}`)
		if !strings.Contains(r.out, want) {
			t.Errorf("step %s printed %s, want %s", step, r.out, want)
		}
	}
	do("init", "--example").want(t, 0)
	contract := filepath.Join(dir, "operations", "note.yaml")
	text, err := os.ReadFile(contract)
	if err != nil {
		t.Fatal(err)
	}
	write(contract, string(text)+"unique: {key: \"note/${payload.name}\"}\n")
	node := serve(t, dir)
	do("task", "open", "t", "--holder", "main/producer", "-b", "notes=1000").want(t, 0)
	submit("1", "old", "succeeded")
	stopNode(t, node)
	do("recover", "--accept-loss").want(t, 0)
	confirm("Still blocked: note.")
	serve(t, dir)

	write(file, "note/old\nnote/lost\n")
	for _, flags := range [][]string{
		{"--already-sent", file}, {"--allow", "note", "--already-sent", ""}, {"--allow", "note", "--already-sent", file + ".missing"},
		{"--allow", "note", "--already-sent", file, "--already-sent", file}, {"--allow", "note", "--not-sent", "note=note/old"},
	} {
		if r := do(append([]string{"ledger", "confirm-place"}, flags...)...); r.code == 0 {
			t.Errorf("confirm-place %q succeeded, want a failure", flags)
		}
	}
	confirm("No operation would be blocked", "--allow", "note", "--already-sent", file, "--show")
	confirm("Still blocked: note.")
	confirm("No operation is blocked", "--allow", "note", "--already-sent", file)
	submit("2", "lost", "already_sent")
	submit("3", "new", "succeeded")

	write(file, "note/old\nnote/later\n")
	confirm("No operation is blocked", "--allow", "note", "--already-sent", file, "--not-sent", "note=Note/Lost")
	submit("4", "later", "duplicate_effect")
	submit("5", "lost", "succeeded")
	do("verify").want(t, 0)
}
