package wait

import (
	context "context"
	time "time"
)

func For(ctx context.Context, d time.Duration) bool { panic(0) }

const IdleInterval time.Duration = 1000000000

func Until(ctx context.Context, timeout time.Duration, interval time.Duration, done func() bool) bool {
	panic(0)
}
func UntilTick(period time.Duration) time.Duration                                      { panic(0) }
func WhileIdle(ctx context.Context, changed func() <-chan struct{}, isIdle func() bool) { panic(0) }
