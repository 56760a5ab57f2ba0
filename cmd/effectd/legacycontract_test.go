package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// An operation version that is already registered keeps working, even if its contract would be
// rejected in a new registration. The node starts normally, while `policy check` and `doctor` print
// a warning that explains what to do.
//
// The fixture, testdata/preview1.tgz, contains a ledger written by commit 4532134, in which an
// operation's preview uses POST.
func TestLegacyContractKeepsWorking(t *testing.T) {
	t.Parallel()
	ledger := filepath.Join(unpackFixture(t, "preview1.tgz"), "ledger")
	look := func(t *testing.T) {
		effectd(t, "policy", "check", "--data", ledger).want(t, 0).wantStdout(t, "warning: ", "transfer.yaml:14:19: preview.query.method", "new version", "valid for 1 contract")
		effectd(t, "doctor", "--data", ledger).want(t, 0).wantStdout(t, "warning", "preview.query.method", "new version")
	}
	t.Run("stopped", look)
	node := serve(t, ledger)
	t.Run("running", look)
	node.signalAndWait(t, syscall.SIGTERM)

	file := filepath.Join(ledger, "operations", "transfer.yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, filepath.Dir(file), "transfer.yaml", strings.Replace(string(text), "version: 1", "version: 2", 1))
	effectd(t, "policy", "check", "--data", ledger).want(t, 1).wantStderr(t, "transfer.yaml:14:19: preview.query.method")
	effectd(t, "doctor", "--data", ledger).want(t, 1).wantStdout(t, "fault")
}
