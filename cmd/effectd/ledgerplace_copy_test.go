package main

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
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
