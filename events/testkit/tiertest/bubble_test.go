package tiertest

import (
	"sync"
	"testing"
	"time"
)

// Before Go 1.27, this test usually crashed the race detector (go.dev/issue/78156).
func TestBubblesSurviveTimersThatFireAtOnce(t *testing.T) {
	for name, timers := range map[string]int{"short": 1000, "long": 20000} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			Bubble(t, func(*testing.T) { fireTimers(timers) })
		})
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
