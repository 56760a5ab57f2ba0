package sockettest

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
)

const childVariable = "SOCKETTEST_CHILD"

// ChildArgument returns the argument of [StartChild] in the child process, and "" elsewhere.
func ChildArgument() string { return os.Getenv(childVariable) }

// StartChild runs the current test or subtest again in a child process. The returned function kills
// the child with SIGKILL, and waits until it has exited.
func StartChild(t *testing.T, argument string) (kill func()) {
	t.Helper()
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	child := exec.Command(os.Args[0], "-test.run="+pattern)
	child.Env = append(os.Environ(), childVariable+"="+argument, "TMPDIR="+t.TempDir()) // it cannot clean up
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	kill = sync.OnceFunc(func() {
		_ = child.Process.Kill()
		_ = child.Wait()
	})
	t.Cleanup(kill)
	return kill
}

// WantDiscarded waits until a request is stuck before the link, and calls end. It fails the test if
// the request arrives once the link is restored.
func (l *Link) WantDiscarded(end func()) {
	l.t.Helper()
	l.AwaitStuck(1)
	end()
	if n := l.Restore(); n != 0 {
		l.t.Errorf("requests that arrived after the end of their send = %d, want 0", n)
	}
}
