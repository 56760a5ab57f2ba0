package recoverytest

import (
	"context"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A limit on the size of files fails the store's writes, but not the node's small test write. The node
// must not blame the free space, must reopen the store less and less often, and must recover without a
// restart (specification section 18).
func TestNodeRecoversFromLastingWriteError(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const outage = 10 * time.Second
	l := newLoadGenerator(t, filepath.Join(t.TempDir(), "data"), 1, "")
	p := l.Serve()
	operator, end := p.ConnectAsUser(t, l.Fixture, "operator"), l.attach(l.Fixture, p)
	limitFileSize := func(bytes uint64) {
		t.Helper()
		if err := unix.Prlimit(p.Process.Pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: bytes, Max: unix.RLIM_INFINITY}, nil); err != nil {
			t.Fatal(err)
		}
	}
	l.awaitSends("at first")

	limitFileSize(64 << 10)
	var troubles string
	testnode.Eventually(t, "the node reports the failed store", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s, err := operator.Status(ctx)
		troubles = strings.Join(s.Troubles, "\n")
		return err == nil && strings.Contains(troubles, "the node will not send effects")
	})
	if want := "until it has reopened the store"; !strings.Contains(troubles, want) {
		t.Errorf("troubles = %q, want %q", troubles, want)
	}
	testnode.Eventually(t, "the failed store needs attention", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		a, err := operator.Attention(ctx)
		return err == nil && len(a.Items) > 0 && a.Items[0].Cause == "store_failed"
	})
	time.Sleep(outage)
	limitFileSize(unix.RLIM_INFINITY)
	l.awaitSends("again")
	p.Kill()
	end()

	checkReopenDelaysGrow(t, p.ErrorOutput.String())
	l.finishAndCheck(2) // the write error and the kill
}

// checkReopenDelaysGrow checks only lower bounds, which hold on a busy machine too.
func checkReopenDelaysGrow(t *testing.T, log string) {
	t.Helper()
	lines := regexp.MustCompile(`(\d{4}-[\d-]+T[\d:.Z+-]+).*reopened the store after a full disk`).FindAllStringSubmatch(log, -1)
	if len(lines) == 0 {
		t.Fatalf("the store was never reopened, want at least once\n%s", log)
	}
	var previous time.Time
	var want time.Duration
	for i, line := range lines {
		at, err := time.Parse(time.RFC3339, line[1])
		if err != nil {
			t.Fatal(err)
		}
		if got := at.Sub(previous); got < want {
			t.Errorf("delay before reopening %d = %v, want at least %v", i+1, got, want)
		}
		previous, want = at, max(time.Second, want+want/10)
	}
}
