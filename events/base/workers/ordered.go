package workers

import (
	"iter"
	"runtime"
	"sync"
)

// maxLookahead limits the number of results that [InOrder] buffers, regardless of the CPU count.
const maxLookahead = 16

// InOrder applies f to each input in parallel and yields the results in input order. It reads the
// inputs on a separate goroutine, which stays at most a fixed number of inputs ahead of the caller.
// By the time the caller's loop exits, that goroutine and all calls to f have finished.
func InOrder[In, Out any](inputs iter.Seq[In], f func(In) Out) iter.Seq[Out] {
	return func(yield func(Out) bool) {
		results := make(chan chan Out, min(2*runtime.GOMAXPROCS(0), maxLookahead))
		left := make(chan struct{})
		var running sync.WaitGroup
		defer running.Wait()
		defer close(left)
		running.Go(func() {
			defer close(results)
			for in := range inputs {
				result := make(chan Out, 1)
				select {
				case results <- result:
					running.Go(func() { result <- f(in) })
				case <-left:
					return
				}
			}
		})
		for result := range results {
			if !yield(<-result) {
				return
			}
		}
	}
}
