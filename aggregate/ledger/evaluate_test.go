package ledger

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestCostlyEvaluationsAreThrottled(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		var e evaluationLimiter
		elapsed := func(n int, each time.Duration) time.Duration {
			start := time.Now()
			for range n {
				if !e.run("main/busy", time.Hour, func() { time.Sleep(each) }) {
					t.Fatal("an evaluation was refused")
				}
			}
			return time.Since(start)
		}
		if got := elapsed(100, 10*time.Millisecond); got != time.Second {
			t.Errorf("without another principal, 1s of costly evaluations took %v", got)
		}
		e.run("main/other", 0, func() {})
		if got := elapsed(1000, 100*time.Microsecond); got != 100*time.Millisecond {
			t.Errorf("cheap evaluations took %v", got)
		}
		if got := elapsed(100, 10*time.Millisecond); got < 3900*time.Millisecond || got > 4*time.Second {
			t.Errorf("1s of costly evaluations took %v", got)
		}
		if e.run("main/busy", time.Millisecond, func() { t.Error("it ran before its turn") }) {
			t.Error("a request that cannot wait was not refused")
		}
		if !e.run("main/other", 0, func() {}) {
			t.Error("another principal had to wait")
		}
	})
}
