package capacity

import (
	"testing"
	"time"
)

func TestReopenBackoffBoundsRestartsAndDelays(t *testing.T) {
	var b reopenBackoff
	began := time.Unix(1e9, 0)
	last, restarts := began, 0
	for outage := time.Duration(0); outage < 24*time.Hour; outage += measureInterval {
		now := began.Add(outage)
		if waited, want := now.Sub(last), min(outage/10+2*time.Second, 30*time.Second); waited > want {
			t.Fatalf("delay after an outage of %v = %v, want at most %v", outage, waited, want)
		}
		if b.isDue(now) {
			b.record(now)
			last, restarts = now, restarts+1
		}
	}
	if restarts > 2920 {
		t.Errorf("restarts in a day = %d, want at most 2920, which is two in a minute", restarts)
	}

	later := last.Add(61 * time.Second)
	b.record(later)
	if !b.isDue(later.Add(time.Second)) {
		t.Errorf("delay in a later outage = %v, want 1s", b.delay)
	}
}
