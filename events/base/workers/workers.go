// Package workers runs functions concurrently on reusable goroutines.
//
// A new goroutine starts with a small stack, which is copied each time it grows. For short tasks
// with deep call stacks, the copying costs as much as the task. A reused goroutine already has a
// large enough stack.
package workers

import "sync"

// maxIdle is the maximum number of idle goroutines to keep for reuse. The runtime gradually shrinks
// the stack of a goroutine that stays idle.
const maxIdle = 1024

// Workers is a goroutine pool. The zero value is ready to use, and it is safe for concurrent use.
type Workers struct {
	mu     sync.Mutex
	idle   []chan func() // one channel per idle goroutine, on which it receives its next task
	closed bool
	count  int           // number of goroutines
	ended  chan struct{} // closed when count reaches zero; nil unless Close is waiting
}

// Go calls f on another goroutine.
func (w *Workers) Go(f func()) {
	w.mu.Lock()
	last := len(w.idle) - 1
	if last < 0 {
		w.count++
		w.mu.Unlock()
		go w.runWorker(f)
		return
	}
	next := w.idle[last]
	w.idle = w.idle[:last]
	w.mu.Unlock()
	next <- f
}

func (w *Workers) runWorker(f func()) {
	defer w.recordWorkerExit()
	next := make(chan func(), 1)
	for f != nil {
		f()
		f = nil
		if w.park(next) {
			f = <-next
		}
	}
}

// park adds a goroutine to the idle list. It returns false if the goroutine should exit instead.
func (w *Workers) park(next chan func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || len(w.idle) == maxIdle {
		return false
	}
	w.idle = append(w.idle, next)
	return true
}

// recordWorkerExit decrements the goroutine count, and wakes Close if the count reaches zero. We
// cannot use a [sync.WaitGroup] for this, because [Workers.Go] may be called while Close is
// waiting.
func (w *Workers) recordWorkerExit() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count--
	if w.count == 0 && w.ended != nil {
		close(w.ended)
		w.ended = nil
	}
}

// Close stops the idle goroutines and waits until all running functions have returned.
func (w *Workers) Close() {
	w.mu.Lock()
	w.closed = true
	idle := w.idle
	w.idle = nil
	if w.count > 0 && w.ended == nil {
		w.ended = make(chan struct{})
	}
	ended := w.ended
	w.mu.Unlock()
	for _, next := range idle {
		next <- nil
	}
	if ended != nil {
		<-ended
	}
}
