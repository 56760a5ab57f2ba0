package workers

import (
	"iter"
	"runtime"
	"sync"
)

// mostAhead bounds what [InOrder] holds, however many processors there are.
const mostAhead = 16

// InOrder gives what f makes of each input, in the order of the inputs. The inputs are drawn on
// another goroutine and f runs on every processor, a bounded number of inputs ahead of the caller.
// When the caller's loop has ended, so have the inputs and every call of f.
func InOrder[In, Out any](inputs iter.Seq[In], f func(In) Out) iter.Seq[Out] {
	return func(yield func(Out) bool) {
		results := make(chan chan Out, min(2*runtime.GOMAXPROCS(0), mostAhead))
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
