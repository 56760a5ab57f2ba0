package execcall

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/dispatcher/prooftest"
	"github.com/effectd/effectd/events"
)

// These tests are Linux-only, because the package can run programs only on Linux.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errStop = errors.New("stop")

type doFunc func(context.Context, Call, Options) Answer

// forEachContainmentMode runs a test once for each way of tracking a program's processes: under a
// supervisor process and, if this system allows it, in a cgroup.
func forEachContainmentMode(t *testing.T, test func(*testing.T, doFunc)) {
	with := func(start startFunc) doFunc {
		return func(ctx context.Context, c Call, o Options) Answer { return do(ctx, c, o, start) }
	}
	t.Run(HeldBySubreaper, func(t *testing.T) { test(t, with(startSupervised)) })
	t.Run(HeldByCgroup, func(t *testing.T) {
		if by, err := Holder(); err != nil || by != HeldByCgroup {
			t.Skip("cannot create a cgroup on this system")
		}
		test(t, Do)
	})
}

func defaultOptions() Options {
	return Options{Now: time.Now, Deadline: time.Now().Add(time.Minute), Shutdown: errStop}
}

// writeScript writes a shell script to a temporary file, and returns a Call that runs the script
// and specifies its SHA-256 digest.
func writeScript(t *testing.T, text string) Call {
	t.Helper()
	return writePinnedProgram(t, filepath.Join(t.TempDir(), "program"), "#!/bin/sh\n"+text)
}

func writePinnedProgram(t *testing.T, path, text string) Call {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return Call{Argv: []string{path}, SHA256: events.DigestBytes([]byte(text)), Env: []string{"PATH=/usr/bin:/bin"}}
}

func assertAnswer(t *testing.T, a Answer, sent Sent, reason events.Reason, detail string) {
	t.Helper()
	if a.Sent != sent || a.Reason != reason || !strings.Contains(a.Detail, detail) || (a.Detail == "") != (sent == Answered) {
		t.Fatalf("got %+v, want %s %s with detail %q", a, sent, reason, detail)
	}
}

// The program receives its input, arguments and environment, and its output is returned to the
// caller (invariants X5 and X8).
func TestProgramReceivesInputAndReturnsOutput(t *testing.T) {
	forEachContainmentMode(t, testProgramReceivesInputAndReturnsOutput)
}

func testProgramReceivesInputAndReturnsOutput(t *testing.T, do doFunc) {
	call := writeScript(t, `cat; echo "$#,$1,$2,$A,$HOME,$(pwd)"; echo oops >&2; exit 7`)
	call.Argv = append(call.Argv, "$(touch x)", "a b")
	call.Stdin, call.Env = []byte(`{"n":1}`), append(call.Env, "A=b")
	t.Setenv("HOME", "/not/inherited")
	a := do(t.Context(), call, defaultOptions())
	assertAnswer(t, a, Answered, "", "")
	if a.Code != 7 || string(a.Stdout) != "{\"n\":1}2,$(touch x),a b,b,,/\n" || string(a.Stderr) != "oops\n" {
		t.Fatalf("%d %q %q", a.Code, a.Stdout, a.Stderr)
	}
}

// A program is allowed to exit without reading its input (invariant X5).
func TestProgramMayIgnoreInput(t *testing.T) { forEachContainmentMode(t, testProgramMayIgnoreInput) }

func testProgramMayIgnoreInput(t *testing.T, do doFunc) {
	call := writeScript(t, `exit 0`)
	call.Stdin = make([]byte, 1<<20)
	assertAnswer(t, do(t.Context(), call, defaultOptions()), Answered, "", "")
}

// If the program cannot be started, the result is NotSent (invariants X2 and X4).
func TestStartFailureIsReportedAsNotSent(t *testing.T) {
	forEachContainmentMode(t, testStartFailureIsReportedAsNotSent)
}

func testStartFailureIsReportedAsNotSent(t *testing.T, do doFunc) {
	ran := filepath.Join(t.TempDir(), "ran")
	text := "touch " + ran
	over, cancel := context.WithCancelCause(t.Context())
	cancel(errStop)
	missing := writeScript(t, text)
	missing.Argv = []string{missing.Argv[0] + "-not"}
	changed := writeScript(t, text)
	writeProgram(t, changed.Argv[0], "#!/bin/sh\n"+text+"\n")
	mode := writeScript(t, text)
	if err := os.Chmod(mode.Argv[0], 0o600); err != nil {
		t.Fatal(err)
	}
	pipe := writeScript(t, text)
	pipe.Argv = []string{filepath.Join(t.TempDir(), "pipe")}
	if err := unix.Mkfifo(pipe.Argv[0], 0o600); err != nil {
		t.Fatal(err)
	}
	late := defaultOptions()
	late.Deadline = time.Now()
	for name, row := range map[string]struct {
		ctx  context.Context
		call Call
		opts Options
		want string
	}{
		"missing file":        {call: missing, want: "no such file"},
		"digest mismatch":     {call: changed, want: "SHA-256"},
		"not executable":      {call: mode, want: "permission denied"},
		"invalid executable":  {call: writePinnedProgram(t, filepath.Join(t.TempDir(), "p"), "\x7fELF"), want: "exec format error"},
		"no interpreter":      {call: writePinnedProgram(t, filepath.Join(t.TempDir(), "p"), "#!/nowhere/sh\n"+text), want: "no such file"},
		"a pipe":              {call: pipe, want: "not a regular file"},
		"a relative path":     {call: Call{Argv: []string{"sh"}}, want: "absolute"},
		"past the deadline":   {call: writeScript(t, text), opts: late, want: "deadline"},
		"already canceled":    {ctx: over, call: writeScript(t, text), want: "stop"},
		"without any options": {call: writeScript(t, text), opts: Options{MaxStdout: -1}, want: "clock"},
	} {
		t.Run(name, func(t *testing.T) {
			if row.ctx == nil {
				row.ctx = t.Context()
			}
			if row.opts.Now == nil && row.opts.MaxStdout == 0 {
				row.opts = defaultOptions()
			}
			a := do(row.ctx, row.call, row.opts)
			assertAnswer(t, a, NotSent, events.ReasonNotSent, row.want)
			if strings.Contains(a.Detail, t.TempDir()) {
				t.Errorf("the detail contains the path: %s", a.Detail)
			}
			if _, err := os.Stat(ran); !os.IsNotExist(err) {
				t.Fatal("the program ran")
			}
		})
	}
}

func writeProgram(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

// The deadline is checked after the program's digest has been computed, just before the program is
// started (invariant X3).
func TestProgramIsNotStartedAfterDeadline(t *testing.T) {
	forEachContainmentMode(t, testProgramIsNotStartedAfterDeadline)
}

func testProgramIsNotStartedAfterDeadline(t *testing.T, do doFunc) {
	ran := filepath.Join(t.TempDir(), "ran")
	o := defaultOptions()
	o.Now = func() time.Time { return o.Deadline }
	assertAnswer(t, do(t.Context(), writeScript(t, "touch "+ran), o), NotSent, events.ReasonNotSent, "deadline")
	if _, err := os.Stat(ran); !os.IsNotExist(err) {
		t.Fatal("the program ran")
	}
}

// The file whose digest was verified is the one that runs, even if another file has replaced it at
// the same path in the meantime (invariant X2).
func TestHashedFileRunsAfterPathIsReplaced(t *testing.T) {
	forEachContainmentMode(t, testHashedFileRunsAfterPathIsReplaced)
}

func testHashedFileRunsAfterPathIsReplaced(t *testing.T, do doFunc) {
	call := writeScript(t, "echo first")
	o := defaultOptions()
	o.Now = func() time.Time { // called after the program is hashed and before it is started
		other := writeScript(t, "echo second")
		if err := os.Rename(other.Argv[0], call.Argv[0]); err != nil {
			t.Error(err)
		}
		return time.Now()
	}
	a := do(t.Context(), call, o)
	assertAnswer(t, a, Answered, "", "")
	if string(a.Stdout) != "first\n" {
		t.Fatalf("ran %q", a.Stdout)
	}
	assertAnswer(t, do(t.Context(), call, defaultOptions()), NotSent, events.ReasonNotSent, "SHA-256")
}

// Termination by a signal leaves the outcome unknown, regardless of who sent the signal.
func TestTerminationBySignalIsReportedAsLost(t *testing.T) {
	forEachContainmentMode(t, testTerminationBySignalIsReportedAsLost)
}

func testTerminationBySignalIsReportedAsLost(t *testing.T, do doFunc) {
	for _, signal := range []string{"TERM", "KILL", "SEGV"} {
		assertAnswer(t, do(t.Context(), writeScript(t, "kill -"+signal+" $$"), defaultOptions()), Lost, events.ReasonAdapterError, "SIG"+signal)
	}
}

// The program and its children are killed at the deadline, even if they ignore signals or are
// stopped (invariant X6).
func TestDeadlineKillsProgramAndChildren(t *testing.T) {
	forEachContainmentMode(t, testDeadlineKillsProgramAndChildren)
}

func testDeadlineKillsProgramAndChildren(t *testing.T, do doFunc) {
	// On a slow machine, a real deadline can pass before the program starts.
	o := defaultOptions()
	o.Deadline = time.Now().Add(200 * time.Millisecond)
	if a := do(t.Context(), writeScript(t, "sleep 100"), o); a.Sent != NotSent {
		assertAnswer(t, a, Lost, events.ReasonTimeout, "deadline")
	}
	for name, text := range map[string]string{
		"waits":   `sleep 100 & echo $! >FILE; wait`,
		"ignores": `trap '' TERM INT HUP; (trap '' TERM; sleep 100) & echo $! >FILE; while :; do wait; done`,
		"stopped": `sleep 100 & echo $! >FILE; kill -STOP $$`,
		"closed":  `exec >&- 2>&-; sleep 100 & echo $! >FILE; wait`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "child")
			program := writeScript(t, strings.ReplaceAll(text, "FILE", file+".new; mv "+file+".new "+file))
			a := do(prooftest.ExpireWhen(t, func() bool { return fileExists(file) }), program, defaultOptions())
			assertAnswer(t, a, Lost, events.ReasonTimeout, "deadline")
			waitForProcessExit(t, file)
		})
	}
}

// Canceling the context kills the program, and the cancellation cause determines which reason is
// reported (invariant X6).
func TestCancellationKillsProgram(t *testing.T) {
	forEachContainmentMode(t, testCancellationKillsProgram)
}

func testCancellationKillsProgram(t *testing.T, do doFunc) {
	for reason, cause := range map[events.Reason]error{events.ReasonShutdown: errStop, events.ReasonAdapterError: errors.New("something else")} {
		file := filepath.Join(t.TempDir(), "child")
		ctx, cancel := context.WithCancelCause(t.Context())
		answer := make(chan Answer)
		go func() {
			answer <- do(ctx, writeScript(t, "sleep 100 & echo $! >"+file+".new; mv "+file+".new "+file+"; wait"), defaultOptions())
		}()
		for !fileExists(file) {
			time.Sleep(time.Millisecond)
		}
		cancel(cause)
		assertAnswer(t, <-answer, Lost, reason, "killed")
		waitForProcessExit(t, file)
	}
}

// Any processes that are still running when the program exits are killed before the result is
// returned (invariant X6).
func TestChildrenAreKilledWhenProgramExits(t *testing.T) {
	forEachContainmentMode(t, testChildrenAreKilledWhenProgramExits)
}

func testChildrenAreKilledWhenProgramExits(t *testing.T, do doFunc) {
	file := filepath.Join(t.TempDir(), "child")
	a := do(t.Context(), writeScript(t, "sleep 100 & echo $! >"+file+"; echo done"), defaultOptions())
	assertAnswer(t, a, Answered, "", "")
	if string(a.Stdout) != "done\n" {
		t.Fatalf("%q", a.Stdout)
	}
	waitForProcessExit(t, file)
}

// A program whose output exceeds the size limit still runs to completion, but the result is Lost
// because the output was truncated (invariants X5 and X7).
func TestOutputExceedsLimit(t *testing.T) { forEachContainmentMode(t, testOutputExceedsLimit) }

func testOutputExceedsLimit(t *testing.T, do doFunc) {
	for bytes, sent := range map[int]Sent{1 << 20: Answered, 1<<20 + 1: Lost, 4 << 20: Lost} {
		file := filepath.Join(t.TempDir(), "end")
		a := do(t.Context(), writeScript(t, "head -c "+strconv.Itoa(bytes)+" /dev/zero; touch "+file), defaultOptions())
		if a.Sent != sent || sent == Lost && !strings.Contains(a.Detail, "size limit") || sent == Answered && len(a.Stdout) != bytes {
			t.Errorf("%d bytes: %s %s %d", bytes, a.Sent, a.Detail, len(a.Stdout))
		}
		if !fileExists(file) {
			t.Error("the program did not run to completion")
		}
	}
}

// If stderr exceeds its size limit, only the last MaxStderr bytes are kept.
func TestStderrTailIsKept(t *testing.T) { forEachContainmentMode(t, testStderrTailIsKept) }

func testStderrTailIsKept(t *testing.T, do doFunc) {
	a := do(t.Context(), writeScript(t, "head -c 1000000 /dev/zero >&2; printf end >&2"), defaultOptions())
	assertAnswer(t, a, Answered, "", "")
	if len(a.Stderr) != MaxStderr || !strings.HasSuffix(string(a.Stderr), "\x00end") {
		t.Fatalf("%d bytes", len(a.Stderr))
	}
}

// Processes that move to another session or process group are also killed before the result is
// returned, and so are their children (invariant X6).
func TestDetachedProcessesAreKilled(t *testing.T) {
	forEachContainmentMode(t, testDetachedProcessesAreKilled)
}

func testDetachedProcessesAreKilled(t *testing.T, do doFunc) {
	file := filepath.Join(t.TempDir(), "child")
	a := do(t.Context(), writeScript(t, `setsid sh -c 'setsid sleep 100 & echo $! >`+file+`; exec sleep 100' & while [ ! -s `+file+` ]; do :; done; echo done`), defaultOptions())
	assertAnswer(t, a, Answered, "", "")
	if string(a.Stdout) != "done\n" || a.Killed != 2 || !a.Over {
		t.Fatalf("%+v", a)
	}
	waitForProcessExit(t, file)
}

// If the program waits for its children to exit, the result reports that no processes were killed
// (invariant X6).
func TestCleanExitKillsNothing(t *testing.T) { forEachContainmentMode(t, testCleanExitKillsNothing) }

func testCleanExitKillsNothing(t *testing.T, do doFunc) {
	a := do(t.Context(), writeScript(t, "sleep 0 & wait"), defaultOptions())
	if assertAnswer(t, a, Answered, "", ""); a.Killed != 0 || !a.Over || a.Held != filepath.Base(t.Name()) {
		t.Fatalf("%+v", a)
	}
}

func fileExists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func readPID(t *testing.T, file string) int {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

// waitForProcessExit waits until the process whose PID is in file has exited or is a zombie.
func waitForProcessExit(t *testing.T, file string) {
	t.Helper()
	pid := readPID(t, file)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
		if err != nil || strings.Contains(string(stat), ") Z ") || strings.Contains(string(stat), ") X ") {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the process is still running: %s", stat)
		}
	}
}

// If the supervisor is killed, the program is killed too and the result is Lost (invariant X5).
func TestResultIsLostIfSupervisorIsKilled(t *testing.T) {
	file := filepath.Join(t.TempDir(), "program")
	text := `grep -q ` + supervisorName + ` /proc/$PPID/cmdline || exit 9; echo $$ >` + file + `; kill -KILL $PPID; exec sleep 100`
	a := do(t.Context(), writeScript(t, text), defaultOptions(), startSupervised)
	if assertAnswer(t, a, Lost, events.ReasonAdapterError, "supervisor"); a.Over {
		t.Fatalf("%+v", a)
	}
	waitForProcessExit(t, file)
}

// The supervisor kills the program and its descendants when the calling process dies, even if that
// process is killed with SIGKILL (invariant X6).
func TestSupervisorKillsProgramWhenParentDies(t *testing.T) {
	const variable = "EXECCALL_TEST_FILE"
	if file := os.Getenv(variable); file != "" { // this is the subprocess that gets killed
		do(t.Context(), writeScript(t, "setsid sleep 100 & echo $! >"+file+".new; mv "+file+".new "+file+"; wait"), defaultOptions(), startSupervised)
		return
	}
	file := filepath.Join(t.TempDir(), "child")
	node := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	node.Env = append(os.Environ(), variable+"="+file, "TMPDIR="+t.TempDir()) // it cannot clean up after itself
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	for !fileExists(file) {
		time.Sleep(time.Millisecond)
	}
	if err := node.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = node.Wait()
	waitForProcessExit(t, file)
}

// findCgroupDir locates the process's cgroup directory regardless of how the cgroup file system is
// mounted.
func TestFindCgroupDir(t *testing.T) {
	const (
		unified = "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n"
		hybrid  = "30 23 0:26 / /sys/fs/cgroup rw - tmpfs tmpfs rw\n31 30 0:27 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n32 30 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n"
		below   = "30 23 0:26 /system.slice /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n"
	)
	for _, c := range []struct{ groups, mounts, want string }{
		{"0::/system.slice/effectd.service\n", unified, "/sys/fs/cgroup/system.slice/effectd.service"},
		{"0::/\n", unified, "/sys/fs/cgroup"},
		{"3:cpu:/a\n0::/b\n", hybrid, "/sys/fs/cgroup/unified/b"},
		{"0::/system.slice/a\n", below, "/sys/fs/cgroup/a"},
		{"0::/user.slice/a\n", below, ""},
		{"3:cpu:/a\n", hybrid, ""},
		{"0::/a\n", "", ""},
	} {
		if got, err := findCgroupDir(c.groups, c.mounts); got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%q in %q: %q, %v", c.groups, c.mounts, got, err)
		}
	}
}
