package console

import (
	"testing"
	"time"
)

func TestOnlyRepeatedSlowRendersDelayARefreshForLong(t *testing.T) {
	var pages liveTracker
	pages.addOpenPages(1)
	pages.recordCost(time.Second)
	if got := pages.refreshInterval(); got > 10*time.Second {
		t.Errorf("the interval is %s after one slow render, want at most 10s", got)
	}
	for range 30 {
		pages.recordCost(time.Second)
	}
	if got := pages.refreshInterval(); got < 20*time.Second {
		t.Errorf("the interval is %s after many slow renders, want at least 20s", got)
	}
}
