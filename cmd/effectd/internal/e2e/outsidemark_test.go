package e2e

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An outsideLedger has a node with an outside mark. Its other commands do not have the node's environment.
type outsideLedger struct {
	*harmedLedger
	marks string
}

func newOutsideLedger(t *testing.T) outsideLedger {
	t.Parallel()
	dir, service := newShopLedger(t)
	return outsideLedger{&harmedLedger{T: t, dir: dir, service: service}, filepath.Join(t.TempDir(), "marks")}
}

func (l outsideLedger) serve() *backgroundCmd {
	return invocation{env: map[string]string{"EFFECTD_MARKS": l.marks}}.start(l.T, serveArgs(l.dir, nil)...)
}

// pay starts the node, which must be trusted, makes a payment, and stops the node.
func (l outsideLedger) pay(step string) {
	l.Helper()
	node := l.serve().wantReady(l.T)
	submitPayment(l.T, l.dir, step)
	stopNode(l.T, node)
}

func (l outsideLedger) run(args ...string) cmdResult {
	return effectd(l.T, append(args, "--data", l.dir)...)
}

// snapshotBlocks returns a function that rolls a directory back as a disk's snapshot does. The files keep
// their inodes and creation times.
func (l outsideLedger) snapshotBlocks() (putBack func()) {
	links, contents := filepath.Join(l.TempDir(), "links"), copyDirWithCp(l.T, l.dir)
	l.must(exec.Command("cp", "-al", l.dir, links).Run())
	return func() {
		l.remove(l.dir)
		l.must(exec.Command("cp", "-al", links, l.dir).Run())
		l.must(fs.WalkDir(os.DirFS(contents), ".", func(name string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() {
				return err
			}
			return os.WriteFile(filepath.Join(l.dir, name), []byte(readFile(l.T, filepath.Join(contents, name))), 0o600)
		}))
	}
}

// followRemedies checks that the node reports a rollback, and runs what doctor prints until it writes.
func (l outsideLedger) followRemedies() {
	l.Helper()
	node := l.serve()
	for _, cause := range []wire.Cause{wire.CauseBehind, wire.CauseGap} {
		awaitCause(l.T, l.dir, cause)
		effectd(l.T, paymentArgs(l.dir, "paid")...).want(l.T, 4)
		v := l.askDoctor()
		if v.Cause != cause {
			l.Fatalf("doctor's verdict = %+v, want the cause %s", v, cause)
		}
		effectd(l.T, strings.Fields(v.Remedy)[1:]...).want(l.T, 0)
	}
	awaitCause(l.T, l.dir, "")
	stopNode(l.T, node)
}

func TestDirectoryThatIsPutBackIsARollback(t *testing.T) {
	l := newOutsideLedger(t)
	l.pay("before")
	putBack := l.snapshotBlocks()
	l.pay("paid")
	putBack()
	l.run("doctor").want(t, 4).wantStdout(t, "the outside mark in "+l.marks, "an older copy was put in this directory's place")
	l.run("verify").want(t, 4)
	l.run("move", "--to", filepath.Join(t.TempDir(), "new")).want(t, 4).wantStderr(t, "the outside mark")
	l.followRemedies()
	wantAliceCharged(t, l.service, 2)
	l.pay("after")
	wantAliceCharged(t, l.service, 3)

	putBack() // the confirmation has given the directory another node ID since
	l.followRemedies()
	l.pay("last")
}

func TestCopyFromBeforeTheFirstMarkIsARollback(t *testing.T) {
	tiertest.System(t)
	l := newOutsideLedger(t)
	putBack := l.snapshotBlocks()
	l.pay("paid")
	putBack()
	l.followRemedies()
}

// The remedy must accept a loss, because the backup is ahead of the copy and behind the mark.
func TestRecreatedDirectoryIsARollbackBeyondItsBackup(t *testing.T) {
	tiertest.System(t)
	l := newOutsideLedger(t)
	backup := filepath.Join(t.TempDir(), "backup")
	appendToFile(t, filepath.Join(l.dir, "effectd.yaml"), "\nbackup: "+backup+"\n")
	l.pay("before")
	olderData := copyDirWithCp(t, l.dir)
	l.pay("backed-up")
	olderBackup := copyDirWithCp(t, backup)
	l.pay("paid")
	for dir, older := range map[string]string{l.dir: olderData, backup: olderBackup} {
		l.remove(dir)
		l.must(os.Rename(older, dir))
	}
	l.run("doctor").want(t, 4).wantStdout(t, "--export "+filepath.Join(backup, "log.jsonl")+" --accept-loss")
	l.followRemedies()
	l.pay("after")
	wantAliceCharged(t, l.service, 4)
}

// The default directory is written while the node runs, and is never ahead of a node that is killed.
func TestOutsideMarkSurvivesKill(t *testing.T) {
	tiertest.System(t)
	l := newOutsideLedger(t)
	home := t.TempDir()
	l.marks = filepath.Join(home, ".local", "state", "effectd-marks")
	putBack := l.snapshotBlocks()
	for _, step := range []string{"first", "paid"} {
		cmd := exec.Command(testkit.Effectd(t), serveArgs(l.dir, nil)...)
		cmd.Env = []string{"HOME=" + home}
		node := startChildProcess(t, cmd).wantReady(t)
		files, _ := filepath.Glob(filepath.Join(l.marks, "*.json"))
		if len(files) != 1 {
			t.Fatalf("marks = %v, want one", files)
		}
		atStart := readFile(t, files[0])
		submitPayment(t, l.dir, step)
		eventually(t, "the mark advances", func() bool { return readFile(t, files[0]) != atStart })
		node.signalAndWait(t, syscall.SIGKILL)
	}
	putBack()
	l.followRemedies()
}

func TestDrillsAndMovesTripNoOutsideMark(t *testing.T) {
	tiertest.System(t)
	l := newOutsideLedger(t)
	backup := filepath.Join(t.TempDir(), "backup")
	appendToFile(t, filepath.Join(l.dir, "effectd.yaml"), "\nbackup: "+backup+"\n")
	l.pay("first")
	other := outsideLedger{&harmedLedger{T: t, dir: filepath.Join(t.TempDir(), "other")}, l.marks}
	for _, isRestore := range []bool{true, true, false, false} {
		if isRestore {
			l.must(os.CopyFS(filepath.Join(other.dir, "keys"), os.DirFS(filepath.Join(l.dir, "keys"))))
			other.run("recover", "--from", backup, "--accept-loss").want(t, 0)
		} else {
			l.must(os.Rename(copyDirWithCp(t, l.dir), other.dir))
		}
		other.run("ledger", "confirm-place").want(t, 0)
		stopNode(t, other.serve().wantReady(t))
		l.remove(other.dir)
	}
	l.pay("second")
	l.run("move", "--to", other.dir).want(t, 0)
	other.pay("moved")
	l.remove(l.dir)
	other.run("move", "--to", l.dir).want(t, 0)
	l.pay("back")
	appendToFile(t, filepath.Join(l.dir, "effectd.yaml"), "archive: {dir: "+filepath.Join(t.TempDir(), "archive")+", keep: 30d}\n")
	l.run("archive", "enable").want(t, 0)
	l.pay("archived")

	l.remove(l.dir)
	l.run("init").want(t, 0)
	stopNode(t, l.serve().wantReady(t))
}

func TestDoctorReportsOutsideMark(t *testing.T) {
	l := newOutsideLedger(t)
	usable := l.marks
	for dir, cause := range map[string]string{
		filepath.Join(writeTempFile(t, "file", ""), "marks"): "cannot write its mark",
		filepath.Join(l.dir, "marks"):                        "inside the data directory",
	} {
		l.marks = dir
		node := l.serve().wantReady(t)
		l.run("doctor").want(t, 0).wantStdout(t, cause, "may be trusted, and send effects again", "EFFECTD_MARKS")
		stopNode(t, node)
	}
	l.marks = usable
	stopNode(t, l.serve().wantReady(t))
	files, _ := filepath.Glob(filepath.Join(usable, "*"))
	if len(files) != 1 {
		t.Fatalf("marks = %v, want one", files)
	}
	l.must(os.WriteFile(files[0], []byte("garbage"), 0o600))
	l.run("doctor").want(t, 0).wantStdout(t, files[0]+" is damaged")
	stopNode(t, l.serve().wantReady(t))
	l.run("doctor").want(t, 0).wantStdout(t, files[0]+" records how far the log has reached")
}
