package wait

import (
	"context"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestLoopsWithDifferentStartsShareTheirTicks(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		start := time.Now()
		for _, offset := range []time.Duration{0, time.Millisecond, 999 * time.Millisecond} {
			time.Sleep(offset)
			delay := UntilTick(time.Second)
			if time.Sleep(delay); delay <= 0 || delay > time.Second || time.Since(start)%time.Second != 0 {
				t.Errorf("slept for %s until %s, want at most a second, until a whole second", delay, time.Since(start))
			}
		}
	})
}

func TestWhileIdle(t *testing.T) {
	never := func() <-chan struct{} { return nil }
	for name, c := range map[string]struct {
		run  func(ctx context.Context, start time.Time)
		want time.Duration
	}{
		"returns at once if there is work": {func(ctx context.Context, _ time.Time) {
			WhileIdle(ctx, never, func() bool { return false })
		}, 0},
		"finds work that is not announced": {func(ctx context.Context, start time.Time) {
			WhileIdle(ctx, never, func() bool { return time.Since(start) < 2500*time.Millisecond })
		}, 3 * time.Second},
		"sees a change between the check and the wait": {func(ctx context.Context, _ time.Time) {
			next := make(chan struct{})
			WhileIdle(ctx, func() <-chan struct{} { return next }, func() bool {
				close(next)
				next = make(chan struct{})
				return true
			})
		}, 0},
		"ends with its context": {func(ctx context.Context, _ time.Time) {
			WhileIdle(ctx, never, func() bool { return true })
		}, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				start := time.Now()
				if c.run(ctx, start); time.Since(start) != c.want {
					t.Errorf("returned after %s, want %s", time.Since(start), c.want)
				}
			})
		})
	}
}
