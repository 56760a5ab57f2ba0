package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// fork lets a restored clone take the backup, and returns that clone. After they have parted, `work` is
// called with the directory of the original and then of the clone, while its node runs.
func (l *harmedLedger) fork(work func(dir string)) *harmedLedger {
	clone := *l
	clone.dir = l.TempDir()
	l.must(os.Mkdir(filepath.Join(clone.dir, "keys"), 0o700))
	for path, text := range readFilesBelow(l.T, filepath.Join(l.dir, "keys")) {
		writeFileInDir(l.T, clone.dir, "keys/"+filepath.Base(path), text)
	}
	writeFileInDir(l.T, clone.dir, "effectd.yaml", readFile(l.T, filepath.Join(l.dir, "effectd.yaml")))
	l.before("recover", "--data", clone.dir, "--from", l.backup, "--accept-loss")
	supplyChargeSecret(l.T, clone.dir)
	node := l.serveBefore()
	work(l.dir)
	l.stopAfterBackup(node)
	l.before("ledger", "confirm-place", "--data", clone.dir)
	stopNode(l.T, clone.serveBefore())
	l.before("ledger", "confirm-place", "--data", clone.dir, "--take-backup")
	node = clone.serveBefore()
	work(clone.dir)
	clone.stopAfterBackup(node)
	return &clone
}

func wantAlreadySent(t *testing.T, dir, step string) {
	t.Helper()
	effectd(t, "submit", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", step, `{"account":"alice","amount":1}`).
		want(t, 1).wantStderr(t, "already sent")
}

func TestRetiredCopyHandsOverItsSends(t *testing.T) {
	tiertest.System(t)
	l := newHarmedLedger(t, ledgerState{}, "")
	clone := l.fork(func(dir string) { submitPayment(t, dir, filepath.Base(dir)) })
	effectd(t, "recover", "--data", l.dir, "--export", l.backup, "--accept-loss").want(t, 1).wantStderr(t, "nothing was changed", "--fork keep")
	for _, choice := range []string{"keep", "retire"} {
		effectd(t, "recover", "--data", clone.dir, "--fork", choice).want(t, 1).wantStderr(t, "has not forked")
	}
	l.runPrinted(regexp.MustCompile(`effectd recover .*?--fork retire`).FindString(l.askDoctor().Reason))
	effectd(t, serveArgs(l.dir, nil)...).want(t, 1).wantStderr(t, "the copy that writes to the backup")
	for _, flag := range []string{"--fork=keep", "--accept-loss"} {
		effectd(t, "recover", "--data", l.dir, flag).want(t, 1).wantStderr(t, "was moved to")
	}
	if got := effectd(t, "verify", "--data", l.dir).wantStdout(t, "was moved to").out; strings.Contains(got, "effectd recover") {
		t.Errorf("verify printed %s, want no advice to recover", got)
	}
	out := effectd(t, "recover", "--data", l.dir, "--fork", "retire").want(t, 0).wantStdout(t, "1 send").out
	serve(t, clone.dir)
	l.runPrinted(regexp.MustCompile(`effectd ledger confirm-place .*`).FindString(out) + " --data " + clone.dir)
	wantAlreadySent(t, clone.dir, filepath.Base(l.dir))
	submitPayment(t, clone.dir, "next")
}

// A log in format 4 cannot record keys until it has been upgraded.
func TestForkInFormat4IsKept(t *testing.T) {
	tiertest.Soak(t)
	l := newHarmedLedger(t, ledgerState{}, release4.build(t))
	clone := l.fork(func(dir string) { submitPayment(t, dir, filepath.Base(dir)) })
	serve(t, l.dir)
	l.runPrinted(awaitCause(t, l.dir, wire.CauseFork).Remedy)
	l.runPrinted(awaitCause(t, l.dir, wire.CauseGap).Remedy)
	wantAlreadySent(t, l.dir, filepath.Base(clone.dir))
	submitPayment(t, l.dir, "next")
	effectd(t, "verify", "--data", l.dir).want(t, 0)
}
