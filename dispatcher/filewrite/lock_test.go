package filewrite

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// fakeNetworkFS simulates a network file system, where flock on a directory does not lock out other
// machines.
func fakeNetworkFS(dir *os.File) (bool, error) {
	return true, unix.Flock(int(dir.Fd()), unix.LOCK_UN)
}

const incrementsPerProcess = 40

// TestIncrementSubprocess is not a real test. TestReplaceAcrossMachines runs it as a helper process
// that repeatedly increments a counter in a file.
func TestIncrementSubprocess(t *testing.T) {
	root := os.Getenv("FILEWRITE_TEST_ROOT")
	if root == "" {
		t.Skip("runs only as a subprocess of TestReplaceAcrossMachines")
	}
	for done := 0; done < incrementsPerProcess; {
		old, err := os.ReadFile(filepath.Join(root, "count"))
		if err != nil {
			t.Fatal(err)
		}
		n, err := strconv.Atoi(string(old))
		if err != nil {
			t.Fatal(err)
		}
		opts := defaultOptions()
		opts.network = fakeNetworkFS
		got := Do(context.Background(), Write{Root: root, Path: "count", Content: []byte(strconv.Itoa(n + 1)), Expect: digestString(string(old))}, opts)
		if got.Proof == Written {
			done++
		} else {
			assertNotWritten(t, got, FaultMismatch)
		}
	}
}

// Concurrent attempts to replace a file exclude each other, even if flock does not work across
// machines (invariant W3).
func TestReplaceAcrossMachines(t *testing.T) {
	root, _ := newRoot(t)
	writeFile(t, filepath.Join(root, "count"), "0")
	const machines = 3
	var all [machines]*exec.Cmd
	var output [machines]bytes.Buffer
	for i := range all {
		all[i] = exec.Command(os.Args[0], "-test.run=^TestIncrementSubprocess$")
		all[i].Env = append(os.Environ(), "FILEWRITE_TEST_ROOT="+root)
		all[i].Stdout, all[i].Stderr = &output[i], &output[i]
		if err := all[i].Start(); err != nil {
			t.Fatal(err)
		}
	}
	for i := range all {
		if err := all[i].Wait(); err != nil {
			t.Errorf("%v: %s", err, output[i].String())
		}
	}
	assertFileContent(t, filepath.Join(root, "count"), strconv.Itoa(machines*incrementsPerProcess))
	assertDirEntries(t, root, lockFileName, "count", "dir")
}

// A writer that is waiting for a lock held by another machine gives up at the deadline (invariant
// W5). The test also checks that the lock file itself cannot be the target of a write.
func TestLockHeldByAnotherMachine(t *testing.T) {
	root, _ := newRoot(t)
	writeFile(t, filepath.Join(root, "a"), "old")
	w := Write{Root: root, Path: "a", Content: []byte("new"), Expect: digestString("old")}
	p, err := openTarget(w)
	if err != nil {
		t.Fatal(err)
	}
	defer p.close()
	p.network = fakeNetworkFS
	unlock, err := p.lock(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	opts := Options{Now: time.Now, Deadline: time.Now().Add(50 * time.Millisecond), network: fakeNetworkFS}
	assertNotWritten(t, Do(context.Background(), w, opts), FaultDeadline)
	assertFileContent(t, filepath.Join(root, "a"), "old")
	unlock()
	opts.Deadline = time.Now().Add(time.Minute)
	assertWritten(t, Do(context.Background(), w, opts), "new")
	assertNotWritten(t, write(t, Write{Root: root, Path: lockFileName, Expect: digestString("")}), FaultInvalid)
}

// If the lock cannot be acquired on a network file system, the file is not replaced and the error
// suggests a fix.
func TestNetworkLockUnavailable(t *testing.T) {
	root, _ := newRoot(t)
	writeFile(t, filepath.Join(root, "a"), "old")
	if err := os.Symlink("a", filepath.Join(root, lockFileName)); err != nil {
		t.Fatal(err)
	}
	opts := defaultOptions()
	opts.network = fakeNetworkFS
	got := Do(context.Background(), Write{Root: root, Path: "a", Content: []byte("new"), Expect: digestString("old")}, opts)
	assertNotWritten(t, got, FaultIO)
	if !strings.Contains(got.Detail, "remove it") {
		t.Errorf("detail is %q", got.Detail)
	}
	assertFileContent(t, filepath.Join(root, "a"), "old")
	// creating a file does not require the lock
	assertWritten(t, Do(context.Background(), Write{Root: root, Path: "new"}, opts), "")
	for _, err := range []error{unix.ENOLCK, unix.EOPNOTSUPP, &fs.PathError{Err: unix.EINVAL}} {
		got := newAnswerFromError(classifyLockError(err), "")
		if assertNotWritten(t, got, FaultIO); !strings.Contains(got.Detail, "lock support") {
			t.Errorf("%v: detail is %q", err, got.Detail)
		}
	}
}
