package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestRemediesOfCopyLeaveTheOriginalAlone(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		causes                                    []wire.Cause
		hasOwnBackup, isConfirmedFirst, isVariant bool
	}{
		"the original went on":       {causes: causes(wire.CauseBehind, wire.CauseGap)},
		"the original was idle":      {causes: causes(wire.CauseCopy), isVariant: true},
		"only the archive is shared": {causes: causes(wire.CauseBehind, wire.CauseGap), hasOwnBackup: true, isVariant: true},
		"confirmed before the start": {causes: causes(wire.CauseBehind, wire.CauseGap), isConfirmedFirst: true, isVariant: true},
	} {
		t.Run(name, func(t *testing.T) {
			if c.isVariant {
				tiertest.System(t)
			}
			t.Parallel()
			l, keyed := startBackedUpLedger(t, ""), withRootKey(testRootKey)
			original := &harmedLedger{T: t, dir: l.dir, backup: l.backup}
			original.stopAfterBackup(l.node)
			staging, ownBackup := copyDirWithCp(t, l.dir), t.TempDir()
			runOriginal := func(step string) {
				node := keyed.serve(t, l.dir)
				submitPayment(t, l.dir, step)
				effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
				original.stopAfterBackup(node)
			}
			if c.causes[0] == wire.CauseBehind {
				runOriginal("before")
			}
			if c.hasOwnBackup {
				writeFileInDir(t, staging, "effectd.yaml", strings.Replace(readFile(t, filepath.Join(staging, "effectd.yaml")), l.backup, ownBackup, 1))
			}
			before := readFilesBelow(t, l.backup, l.archive)
			if c.isConfirmedFirst {
				effectd(t, "ledger", "confirm-place", "--data", staging).want(t, 0).wantStdout(t, "--take-backup")
			}
			node := keyed.serve(t, staging)
			for _, cause := range c.causes {
				remedy, want := awaitCause(t, staging, cause).Remedy, "If this copy is a separate ledger"
				if cause == wire.CauseBehind {
					want = "this directory is a copy"
				}
				effectd(t, "doctor", "--data", staging).wantStdout(t, want)
				original.runPrinted(remedy)
			}
			submitPayment(t, staging, "staging")
			if c.hasOwnBackup {
				awaitSettledInBackup(t, ownBackup, 1)
				effectd(t, "ledger", "confirm-place", "--data", staging, "--show").wantStdout(t, "has its own backup")
			}
			effectd(t, "archive", "run", "--keep", "0s", "--data", staging).want(t, 1)
			stopNode(t, node)
			if !maps.Equal(readFilesBelow(t, l.backup, l.archive), before) {
				t.Fatal("the copy has changed the original's backup or archive, want both unchanged")
			}
			runOriginal("after")
			keyed.serve(t, staging)
			submitPayment(t, staging, "staging-again")
		})
	}
}

// A volume is resized by copying it.
func TestCopyReplacesItsOriginal(t *testing.T) {
	tiertest.System(t)
	l := newHarmedLedger(t, ledgerState{}, "")
	dir := copyDirWithCp(t, l.dir)
	effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
	effectd(t, "doctor", "--data", dir).wantStdout(t, "has no backup")
	addOperation := func(name string) {
		writeFileInDir(t, dir, "operations/"+name+".yaml", strings.NewReplacer("ROOT", t.TempDir(), "name: hush", "name: "+name).Replace(secretNoteContract))
		effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStderr(t, "operation "+name+" is blocked", "--allow "+name)
	}
	addOperation("while-stopped")
	serve(t, dir)
	addOperation("while-running")
	effectd(t, "ledger", "confirm-place", "--data", dir, "--allow", "while-stopped", "--allow", "while-running").want(t, 0)
	effectd(t, "ledger", "status", "--data", dir).want(t, 0).wantStdout(t, "has no backup", "--take-backup")
	effectd(t, "doctor", "--data", dir).wantStdout(t, "has no backup")
	submitPayment(t, dir, "without-backup")
	effectd(t, "ledger", "confirm-place", "--data", dir, "--take-backup").want(t, 0)
	submitPayment(t, dir, "next")
	awaitSettledInBackup(t, l.backup, 3)
}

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
		if !strings.HasPrefix(out, first) {
			t.Errorf("confirm-place %v printed\n%s\nwant %q at the start", flags, out, first)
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
	write(filepath.Join(dir, "operations", "memo.yaml"), strings.Replace(readFile(t, contract), "name: note", "name: memo", 1))
	node := serve(t, dir)
	do("task", "open", "t", "--holder", "main/producer", "-b", "notes=1000").want(t, 0)
	submit("1", "old", "succeeded")
	stopNode(t, node)
	do("recover", "--accept-loss").want(t, 0)
	write(file, "note/old\nnote/early\n")
	do("ledger", "confirm-place", "--allow", "note", "--allow", "memo", "--already-sent", file).want(t, 1).wantStderr(t, "once for each operation")

	// Keys that are not logged yet survive a recovery and a change of location, but their allowance does not.
	confirm("Still blocked: memo.", "--allow", "note", "--already-sent", file)
	do("move", "--to", dir+"-new").want(t, 1).wantStderr(t, "not in the log yet")
	do("recover", "--accept-loss").want(t, 0)
	confirm("Still blocked: memo, note.")
	dir = copyDirWithCp(t, dir)
	write(filepath.Join(dir, "effectd.yaml"), "backup: "+t.TempDir()+"\n")
	do("verify").wantStdout(t, "stops the original")
	do("ledger", "confirm-place", "--show").want(t, 0).wantStdout(t, "stops the original")
	confirm("Still blocked: note.", "--allow", "memo")
	serve(t, dir)
	const unblock = "--allow note --already-sent FILE"
	submit("blocked", "lost", unblock+"; FILE lists")
	for _, command := range [][]string{{"doctor"}, {"ledger", "status"}, {"operation", "list"}} {
		do(command...).wantStdout(t, unblock, "reach back before the gap")
	}
	do("ledger", "status", "--json").wantStdout(t, `"remedy":"effectd ledger confirm-place `+unblock+" --data "+dir+`"`)

	write(file, "note/old\nnote/lost\n")
	for _, flags := range [][]string{
		{"--already-sent", file}, {"--allow", "note", "--already-sent", ""}, {"--allow", "note", "--already-sent", file + ".missing"},
		{"--allow", "note", "--already-sent", file, "--already-sent", file}, {"--allow", "note", "--not-sent", "note=note/never"},
	} {
		if r := do(append([]string{"ledger", "confirm-place"}, flags...)...); r.code == 0 {
			t.Errorf("confirm-place %q succeeded, want a failure", flags)
		}
	}
	confirm("No operation would be blocked", "--allow", "note", "--already-sent", file, "--show")
	confirm("Still blocked: note.")
	confirm("No operation is blocked", "--allow", "note", "--already-sent", file)
	submit("1", "old", "succeeded")
	submit("early", "early", "already_sent")
	submit("2", "lost", "already_sent")
	submit("3", "new", "succeeded")
	do("ledger", "status", "--json").wantStdout(t, `"gaps":[{"from":"2`, `"confirmed_at":"2`)

	write(file, "note/old\nnote/later\n")
	confirm("No operation is blocked", "--allow", "note", "--already-sent", file, "--not-sent", "note=Note/Lost")
	submit("4", "later", "duplicate_effect")
	submit("5", "lost", "succeeded")

	// An idempotency key also stops the other steps of its action.
	do("task", "open", "empty", "--holder", "main/producer").want(t, 0)
	do("submit", "-t", "empty", "-o", "note", "--run-id", "r", "--step", "6", `{"name":"elsewhere","text":"x"}`)
	unsent := decodeJSON[wire.Effect](t, do("get", "--run-id", "r", "--step", "6", "--json"))
	write(file, string(unsent.IdempotencyKey))
	confirm("No operation is blocked", "--allow", "note", "--already-sent", file)
	submit("7", "elsewhere", "already_sent")
	do("verify").want(t, 0)
}

func TestLedgerMovedTwiceRunsOnlyInTheLastPlace(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	effectd(t, "init", "--data", dir).want(t, 0)
	effectd(t, "move", "--data", dir, "--to", dir+"2").want(t, 0)
	effectd(t, "move", "--data", dir+"2", "--to", dir+"3").want(t, 0)
	effectd(t, "doctor", "--data", dir+"2").want(t, 1).wantStdout(t, "was moved to "+dir+"3")
}
