package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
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
