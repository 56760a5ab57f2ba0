package tiertest

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// With synctest.Test in place of Bubble, this test usually crashes the race detector of Go 1.26.
func TestBubblesSurviveTimersThatFireAtOnce(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	t.Run("overlapping", func(t *testing.T) {
		for name, timers := range map[string]int{"short": 1000, "long": 20000} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				Bubble(t, func(t *testing.T) {
					fireTimers(timers)
					if got := runtime.GOMAXPROCS(0); detectsRaces && got != 1 {
						t.Errorf("the bubble has %d processors under the race detector, want 1", got)
					}
				})
			})
		}
	})
	if got := runtime.GOMAXPROCS(0); got != before {
		t.Errorf("the process has %d processors after its bubbles, want %d", got, before)
	}
}

func fireTimers(each int) {
	var group sync.WaitGroup
	for range 8 {
		group.Go(func() {
			for range each {
				<-time.After(0)
			}
		})
	}
	group.Wait()
}
