package workers

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Every function is called exactly once, and functions that wait for each other run concurrently.
func TestGoRunsEachFunctionOnce(t *testing.T) {
	var w Workers
	var done atomic.Int64
	var submitters sync.WaitGroup
	for range 8 {
		submitters.Go(func() {
			for range 500 {
				together := make(chan struct{})
				w.Go(func() { together <- struct{}{}; done.Add(1) })
				w.Go(func() { <-together; done.Add(1) })
			}
		})
	}
	submitters.Wait()
	w.Close()
	if n := done.Load(); n != 8000 {
		t.Errorf("%d functions were called", n)
	}
	late := make(chan struct{})
	w.Go(func() { close(late) }) // Go still works after Close
	<-late
	w.Close()
}

// A function submitted during Close runs once, and the next Close waits for it.
func TestGoConcurrentWithClose(t *testing.T) {
	for range tiertest.Pick(10_000, 200_000, 200_000) {
		var w Workers
		var done atomic.Int64
		var submitters sync.WaitGroup
		w.Go(func() { done.Add(1) })
		submitters.Go(func() {
			runtime.Gosched() // yield, so that Close usually starts waiting first
			w.Go(func() { done.Add(1) })
		})
		w.Close()
		submitters.Wait()
		w.Close()
		if n := done.Load(); n != 2 {
			t.Fatalf("%d functions were called", n)
		}
	}
}

// Idle goroutines are reused, and their number is limited.
func TestGoroutinesAreReused(t *testing.T) {
	var w Workers
	defer w.Close()
	hold := make(chan struct{})
	var busy sync.WaitGroup
	for range maxIdle + 10 {
		busy.Add(1)
		w.Go(func() { busy.Done(); <-hold })
	}
	busy.Wait()
	close(hold)
	for idle := 0; idle < maxIdle; {
		w.mu.Lock()
		idle = len(w.idle)
		w.mu.Unlock()
	}
	w.Go(func() {})
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.idle); n < maxIdle-1 || n > maxIdle {
		t.Errorf("%d goroutines wait for work", n)
	}
}

// useDeepStack calls itself recursively in order to use about 15 KB of stack.
//
//go:noinline
func useDeepStack(n int) int {
	var frame [400]byte
	frame[n] = 1
	if n == 0 {
		return int(frame[0])
	}
	return useDeepStack(n-1) + int(frame[n])
}

func BenchmarkGo(b *testing.B) {
	var w Workers
	defer w.Close()
	for name, start := range map[string]func(func()){"workers": w.Go, "goroutines": func(f func()) { go f() }} {
		b.Run(name, func(b *testing.B) {
			var done sync.WaitGroup
			for b.Loop() {
				done.Add(1)
				start(func() { useDeepStack(32); done.Done() })
				done.Wait()
			}
		})
	}
}
