package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
)

func TestForgettingTheArchiveChecksTheBackup(t *testing.T) {
	t.Parallel()
	l := startBackedUpLedger(t, "")
	effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	stopNode(t, l.node)
	if err := os.RemoveAll(l.archive); err != nil {
		t.Fatal(err)
	}
	forget := func() cmdResult { return effectd(t, "ledger", "forget-mark", "archive", "--data", l.dir).want(t, 0) }
	forget().wantStdout(t, "has entries 1 to", "their only copy")
	lines := strings.SplitAfter(readFile(t, filepath.Join(l.backup, "log.jsonl")), "\n")
	for lost := range 2 {
		writeFileInDir(t, l.backup, "log.jsonl", strings.Join(slices.Concat(lines[:lost], lines[lost+1:]), ""))
		forget().wantStdout(t, "Warning: the backup in "+l.backup, "cannot be restored")
	}
}

func TestLostOlderSegmentStopsArchivingUntilGivenUp(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", l.dir)...) }
	archiveStep := func(step string) cmdResult {
		submitPayment(t, l.dir, step)
		return do("archive", "run", "--keep", "0s")
	}
	loseSegment := func(index int) {
		files, _ := filepath.Glob(filepath.Join(l.archive, "*.zst"))
		if err := os.Remove(files[index]); err != nil {
			t.Fatal(err)
		}
	}
	archiveStep("first").want(t, 0)
	archiveStep("second").want(t, 0)
	loseSegment(0)
	do("doctor").want(t, 1).wantStdout(t, "is missing")
	archiveStep("third").wantStderr(t, "is missing", "forget-mark archive")
	do("ledger", "status").wantStdout(t, "is missing")

	do("ledger", "forget-mark", "archive").want(t, 0)
	archiveStep("fourth").want(t, 0)
	do("doctor").want(t, 0)
	do("archive", "status").wantStdout(t, "given up")
	do("verify").wantStderr(t, "given up")

	loseSegment(1)
	archiveStep("fifth").wantStderr(t, "is missing")
	do("ledger", "forget-mark", "backup").want(t, 0).wantStdout(t, "given up too")
}
