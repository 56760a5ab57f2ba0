package tiertest

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Bubble runs f on a fake clock, as [synctest.Test] does. Tests must call it instead of that function.
//
// Under the race detector, it limits the process to one processor until f returns. Go 1.26 gives all
// timers of a bubble one context of the detector, and crashes if two of them fire in parallel
// (go.dev/issue/78156). The detector does not need parallel execution to find a race.
func Bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if detectsRaces {
		processors.limit()
		defer processors.restore()
	}
	synctest.Test(t, f)
}

// A processorLimit keeps the process on one processor while any of several parallel tests needs that.
type processorLimit struct {
	mu       sync.Mutex
	users    int
	previous int
}

var processors processorLimit

func (l *processorLimit) limit() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.users == 0 {
		l.previous = runtime.GOMAXPROCS(1)
	}
	l.users++
}

func (l *processorLimit) restore() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.users--
	if l.users == 0 {
		runtime.GOMAXPROCS(l.previous)
	}
}
