package wait

import (
	"context"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestForSleepsUntilElapsedOrCanceled(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		start := time.Now()
		if !For(ctx, time.Minute) || time.Since(start) != time.Minute {
			t.Errorf("the first wait failed, or returned after %s", time.Since(start))
		}
		if For(ctx, time.Minute) || time.Since(start) != 90*time.Second {
			t.Errorf("the canceled wait succeeded, or returned after %s", time.Since(start))
		}
		if For(ctx, 0) {
			t.Error("a wait of zero ignored the cancellation")
		}
	})
}

func TestUntilPollsUntilDoneOrTimeout(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		start := time.Now()
		late := func() bool { return time.Since(start) >= time.Minute }
		if Until(t.Context(), 30*time.Second, time.Second, late) || time.Since(start) != 30*time.Second {
			t.Errorf("the timeout was ignored, or came after %s", time.Since(start))
		}
		if !Until(t.Context(), time.Hour, time.Second, late) || time.Since(start) != time.Minute {
			t.Errorf("the condition was missed, or seen after %s", time.Since(start))
		}
	})
}
