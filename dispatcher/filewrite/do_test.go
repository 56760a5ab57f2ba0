package filewrite

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func defaultOptions() Options { return Options{Now: time.Now, Deadline: time.Now().Add(time.Minute)} }

func write(t *testing.T, w Write) Answer {
	t.Helper()
	return Do(context.Background(), w, defaultOptions())
}

func digestString(s string) string { return string(events.DigestBytes([]byte(s))) }

// newRoot creates a root directory and a sibling directory that no write may touch.
func newRoot(t *testing.T) (root, outside string) {
	t.Helper()
	base := t.TempDir()
	root, outside = filepath.Join(base, "root"), filepath.Join(base, "outside")
	for _, err := range []error{os.MkdirAll(filepath.Join(root, "dir"), 0o700), os.Mkdir(outside, 0o700),
		os.WriteFile(filepath.Join(outside, "old"), []byte("old"), 0o600)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return root, outside
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o640); err != nil {
		t.Fatal(err)
	}
}

func assertFileContent(t *testing.T, path, content string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != content {
		t.Fatalf("%s contains %q (%v), want %q", filepath.Base(path), got, err, content)
	}
}

// assertDirEntries checks that dir contains exactly the given names, so it also detects leftover
// temporary files (invariant W7).
func assertDirEntries(t *testing.T, dir string, names ...string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	got := []string{}
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if strings.Join(got, " ") != strings.Join(names, " ") {
		t.Fatalf("%s has %q, want %q", filepath.Base(dir), got, names)
	}
}

func assertNotWritten(t *testing.T, got Answer, fault Fault) {
	t.Helper()
	if got.Proof != NotWritten || got.Fault != fault || got.Reason != events.ReasonNotSent || got.Detail == "" || got.SHA256 != "" {
		t.Fatalf("got %+v, want not written for %s", got, fault)
	}
}

func assertWritten(t *testing.T, got Answer, content string) {
	t.Helper()
	if got != (Answer{Proof: Written, SHA256: events.Digest(digestString(content))}) {
		t.Fatalf("got %+v, want written", got)
	}
}

func TestCreateSucceedsOnlyIfFileIsAbsent(t *testing.T) {
	root, _ := newRoot(t)
	w := Write{Root: root, Path: "dir/a", Content: []byte("new")}
	assertWritten(t, write(t, w), "new")
	assertFileContent(t, filepath.Join(root, "dir/a"), "new")
	assertNotWritten(t, write(t, Write{Root: root, Path: "dir/a", Content: []byte("newer")}), FaultExists)
	assertFileContent(t, filepath.Join(root, "dir/a"), "new")
	assertWritten(t, write(t, Write{Root: root, Path: "empty", Mode: 0o666}), "")
	assertFileMode(t, filepath.Join(root, "dir/a"), 0o600)
	assertFileMode(t, filepath.Join(root, "empty"), 0o666) // the umask does not affect the mode
	assertDirEntries(t, filepath.Join(root, "dir"), "a")
	assertDirEntries(t, root, "dir", "empty")
}

func assertFileMode(t *testing.T, path string, mode fs.FileMode) {
	t.Helper()
	if got, err := os.Stat(path); err != nil || got.Mode() != mode {
		t.Fatalf("mode %v (%v), want %v", got.Mode(), err, mode)
	}
}

func TestReplaceSucceedsOnlyIfContentMatches(t *testing.T) {
	root, _ := newRoot(t)
	path := filepath.Join(root, "a")
	writeFile(t, path, "old")
	assertNotWritten(t, write(t, Write{Root: root, Path: "a", Content: []byte("new"), Expect: digestString("other")}), FaultMismatch)
	assertNotWritten(t, write(t, Write{Root: root, Path: "b", Content: []byte("new"), Expect: digestString("")}), FaultAbsent)
	assertNotWritten(t, write(t, Write{Root: root, Path: "dir", Content: []byte("new"), Expect: digestString("")}), FaultNotRegular)
	assertFileContent(t, path, "old")
	assertWritten(t, write(t, Write{Root: root, Path: "a", Content: []byte("new"), Expect: digestString("old")}), "new")
	assertFileContent(t, path, "new")
	assertFileMode(t, path, 0o640) // the mode is preserved
	assertWritten(t, write(t, Write{Root: root, Path: "a", Content: []byte("newer"), Expect: digestString("new"), Mode: 0o644}), "newer")
	assertFileMode(t, path, 0o644)
	assertNotWritten(t, write(t, Write{Root: root, Path: "a", Content: []byte("newer"), Expect: digestString("old")}), FaultMismatch)
	assertDirEntries(t, root, "a", "dir")
}

// Checking the existing file's content must not block on a FIFO or follow a symbolic link.
func TestReplaceOnlyRegularFiles(t *testing.T) {
	root, outside := newRoot(t)
	writeFile(t, filepath.Join(root, "target"), "old")
	for name, make := range map[string]func(string) error{
		"pipe":    func(p string) error { return unix.Mkfifo(p, 0o600) },
		"inside":  func(p string) error { return os.Symlink("target", p) },
		"outside": func(p string) error { return os.Symlink(filepath.Join(outside, "old"), p) },
		"dangles": func(p string) error { return os.Symlink("nowhere", p) },
	} {
		if err := make(filepath.Join(root, name)); err != nil {
			t.Fatal(err)
		}
		assertNotWritten(t, write(t, Write{Root: root, Path: name, Content: []byte("new"), Expect: digestString("old")}), FaultNotRegular)
		assertNotWritten(t, write(t, Write{Root: root, Path: name, Content: []byte("new")}), FaultExists)
	}
	assertFileContent(t, filepath.Join(root, "target"), "old")
	assertFileContent(t, filepath.Join(outside, "old"), "old")
	assertDirEntries(t, root, "dangles", "dir", "inside", "outside", "pipe", "target")
}

// A path cannot escape the root directory (invariant W1).
func TestPathCannotEscapeRoot(t *testing.T) {
	root, outside := newRoot(t)
	for name, to := range map[string]string{"up": "../outside", "absolute": outside, "twice": "up", "within": "dir"} {
		if err := os.Symlink(to, filepath.Join(root, name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{"../outside/new", "dir/../../outside/new", filepath.Join(outside, "new"),
		"/etc/new", "up/new", "absolute/new", "twice/new", "dir/../up/new", ".."} {
		for _, expect := range []string{"", digestString("old")} {
			got := write(t, Write{Root: root, Path: path, Content: []byte("new"), Expect: expect})
			assertNotWritten(t, got, FaultEscape)
			if strings.Contains(got.Detail, outside) {
				t.Fatalf("the detail repeats the path: %s", got.Detail)
			}
		}
		assertNotWritten(t, write(t, Write{Root: root, Path: strings.Replace(path, "new", "old", 1), Expect: digestString("old")}), FaultEscape)
	}
	assertDirEntries(t, outside, "old")
	assertFileContent(t, filepath.Join(outside, "old"), "old")
	assertDirEntries(t, filepath.Join(root, "dir"))
	assertWritten(t, write(t, Write{Root: root, Path: "within/new", Content: []byte("new")}), "new")
	assertDirEntries(t, filepath.Join(root, "dir"), "new")
}

func TestInvalidWritesAreRejected(t *testing.T) {
	root, _ := newRoot(t)
	for _, w := range []Write{
		{Path: "a"}, {Root: root}, {Root: root, Path: "dir/"}, {Root: root, Path: "."}, {Root: root, Path: "dir/."}, {Root: root, Path: "a\x00b"},
		{Root: root, Path: "a", Expect: "sum"}, {Root: root, Path: "a", Expect: strings.ToUpper(digestString("a"))},
		{Root: root, Path: "a", Mode: fs.ModeSetuid | 0o755}, {Root: root, Path: "dir/.effectd-X.tmp"},
	} {
		assertNotWritten(t, write(t, w), FaultInvalid)
	}
	assertNotWritten(t, Do(context.Background(), Write{Root: root, Path: "a"}, Options{Deadline: time.Now().Add(time.Hour)}), FaultInvalid)
	assertNotWritten(t, write(t, Write{Root: root, Path: "none/a"}), FaultIO)
	assertNotWritten(t, write(t, Write{Root: filepath.Join(root, "none"), Path: "a"}), FaultIO)
	assertDirEntries(t, root, "dir")
}

// When many writers try to create the same file concurrently, exactly one succeeds (invariant W2).
func TestOneConcurrentCreateSucceeds(t *testing.T) {
	root, _ := newRoot(t)
	won := runConcurrentWrites(t, 32, func(i int) (Write, Fault) {
		return Write{Root: root, Path: "a", Content: bytes.Repeat([]byte{byte(i)}, 5000)}, FaultExists
	})
	assertFileContent(t, filepath.Join(root, "a"), string(bytes.Repeat([]byte{byte(won)}, 5000)))
	assertDirEntries(t, root, "a", "dir")
}

// When many writers try to replace a file concurrently with the same precondition, exactly one
// succeeds (invariant W3).
func TestOneConcurrentReplaceSucceeds(t *testing.T) {
	root, _ := newRoot(t)
	writeFile(t, filepath.Join(root, "a"), "old")
	won := runConcurrentWrites(t, 32, func(i int) (Write, Fault) {
		return Write{Root: root, Path: "a", Content: bytes.Repeat([]byte{byte(i)}, 5000), Expect: digestString("old")}, FaultMismatch
	})
	assertFileContent(t, filepath.Join(root, "a"), string(bytes.Repeat([]byte{byte(won)}, 5000)))
	assertDirEntries(t, root, "a", "dir")
}

// runConcurrentWrites runs n writes concurrently and returns the index of the only successful
// write.
func runConcurrentWrites(t *testing.T, n int, of func(i int) (Write, Fault)) int {
	t.Helper()
	answers := make([]Answer, n)
	start := make(chan struct{})
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			w, _ := of(i)
			<-start
			answers[i] = Do(context.Background(), w, defaultOptions())
		})
	}
	close(start)
	all.Wait()
	won := -1
	for i, got := range answers {
		w, fault := of(i)
		if got.Proof != Written {
			assertNotWritten(t, got, fault)
			continue
		}
		if won >= 0 {
			t.Fatalf("writes %d and %d both succeeded", won, i)
		}
		assertWritten(t, got, string(w.Content))
		won = i
	}
	if won < 0 {
		t.Fatal("no write succeeded")
	}
	return won
}

// The deadline is checked after the temporary file has been written (invariant W5).
func TestDeadlineIsCheckedAfterWritingTempFile(t *testing.T) {
	root, _ := newRoot(t)
	writeFile(t, filepath.Join(root, "a"), "old")
	for _, w := range []Write{{Root: root, Path: "b"}, {Root: root, Path: "a", Expect: digestString("old")}} {
		opts := defaultOptions()
		opts.Now = func() time.Time {
			assertTempFileExists(t, root)
			return opts.Deadline
		}
		assertNotWritten(t, Do(context.Background(), w, opts), FaultDeadline)
		ctx, cancel := context.WithCancelCause(context.Background())
		cancel(errors.New("stop"))
		assertNotWritten(t, Do(ctx, w, defaultOptions()), FaultDeadline)
		assertNotWritten(t, Do(context.Background(), w, Options{Now: time.Now}), FaultDeadline)
	}
	assertFileContent(t, filepath.Join(root, "a"), "old")
	assertDirEntries(t, root, "a", "dir")
}

// assertTempFileExists checks that dir contains a temporary file that [IsLeftover] recognizes
// (invariant W7).
func assertTempFileExists(t *testing.T, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if IsLeftover(e.Name()) {
			return
		}
	}
	t.Fatal("no temporary file was found")
}

// A writer stops waiting for the directory lock when the deadline passes (invariant W5).
func TestLockWaitStopsAtDeadline(t *testing.T) {
	root, _ := newRoot(t)
	writeFile(t, filepath.Join(root, "a"), "old")
	dir, err := os.Open(root)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	w := Write{Root: root, Path: "a", Content: []byte("new"), Expect: digestString("old")}
	opts := Options{Now: time.Now, Deadline: time.Now().Add(50 * time.Millisecond)}
	assertNotWritten(t, Do(context.Background(), w, opts), FaultDeadline)
	assertFileContent(t, filepath.Join(root, "a"), "old")
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_UN); err != nil {
		t.Fatal(err)
	}
	assertWritten(t, write(t, w), "new")
}

// If the target file changes after the temporary file is written but before the lock is acquired,
// the change is detected (invariant W3).
func TestChangeBeforeLockIsDetected(t *testing.T) {
	root, _ := newRoot(t)
	writeFile(t, filepath.Join(root, "a"), "old")
	w := Write{Root: root, Path: "a", Content: []byte("new"), Expect: digestString("old")}
	p, err := openTarget(w)
	if err != nil {
		t.Fatal(err)
	}
	defer p.close()
	unlock, err := p.lock(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	answered := make(chan Answer)
	go func() { answered <- Do(context.Background(), w, defaultOptions()) }()
	for staged := false; !staged; {
		entries, _ := os.ReadDir(root)
		for _, e := range entries {
			staged = staged || IsLeftover(e.Name())
		}
	}
	writeFile(t, filepath.Join(root, "a"), "changed")
	unlock()
	assertNotWritten(t, <-answered, FaultMismatch)
	assertFileContent(t, filepath.Join(root, "a"), "changed")
}

// If the fsync fails after the link or rename, the result is Lost, never NotWritten (invariant W6).
func TestFailedDirectorySyncIsReportedAsLost(t *testing.T) {
	root, _ := newRoot(t)
	writeFile(t, filepath.Join(root, "a"), "old")
	for _, w := range []Write{{Root: root, Path: "b"}, {Root: root, Path: "a", Expect: digestString("old")}} {
		got := do(context.Background(), w, defaultOptions(), func(*target) error { return unix.EIO })
		if got.Proof != Lost || got.Reason != events.ReasonAdapterError || got.Fault != "" || got.SHA256 != "" {
			t.Fatalf("%+v", got)
		}
	}
	assertDirEntries(t, root, "a", "b", "dir")
}

// If the link or rename returns an error, the result depends on which file is actually at the
// target path (invariant W6).
func TestResultAfterFailedLinkDependsOnTarget(t *testing.T) {
	root, _ := newRoot(t)
	w := Write{Root: root, Path: "a", Content: []byte("new")}
	for name, c := range map[string]struct {
		err   error
		moved bool
		proof Proof
		fault Fault
	}{
		"reply lost":         {unix.EIO, true, Written, ""},
		"repeated":           {unix.EEXIST, true, Written, ""},
		"taken":              {unix.EEXIST, false, NotWritten, FaultExists},
		"no space":           {unix.ENOSPC, false, NotWritten, FaultIO},
		"no hard links":      {unix.EPERM, false, NotWritten, FaultIO},
		"device failing":     {unix.EIO, false, Lost, ""},
		"server unavailable": {unix.ESTALE, false, Lost, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w.Path = strings.ReplaceAll(name, " ", "-")
			p, err := openTarget(w)
			if err != nil {
				t.Fatal(err)
			}
			defer p.close()
			if err := p.writeTempFile(w); err != nil {
				t.Fatal(err)
			}
			defer p.removeTempFile()
			if c.moved {
				if err := p.parent.Link(p.temp, p.name); err != nil {
					t.Fatal(err)
				}
			}
			moved := &os.LinkError{Op: "linkat", Old: "hush", New: "hush", Err: c.err}
			got := newAnswerFromError(p.finish(moved, (*target).sync), "sum")
			if got.Proof != c.proof || got.Fault != c.fault || strings.Contains(got.Detail, "hush") {
				t.Fatalf("%+v", got)
			}
		})
	}
}

// Temporary files that a crash leaves behind are harmless, even if one is a hard link to the target
// file (invariant W7).
func TestCrashLeftoversAreHarmless(t *testing.T) {
	root, _ := newRoot(t)
	writeFile(t, filepath.Join(root, "a"), "old")
	if err := os.Link(filepath.Join(root, "a"), filepath.Join(root, ".effectd-CRASHED.tmp")); err != nil {
		t.Fatal(err)
	}
	assertWritten(t, write(t, Write{Root: root, Path: "a", Content: []byte("new"), Expect: digestString("old")}), "new")
	assertFileContent(t, filepath.Join(root, ".effectd-CRASHED.tmp"), "old")
	assertDirEntries(t, root, ".effectd-CRASHED.tmp", "a", "dir")
}
