package testnode

import (
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/site"
)

// UseSkippingClock gives the ledger a clock that `skip` advances, as if the machine had slept.
// It takes effect at the next start. Sends and queries still time out by the real clock.
func UseSkippingClock(o *embedded.Options) (skip func(time.Duration)) {
	var skipped atomic.Int64
	o.Private.Clock = func() ledger.Reading {
		r, d := site.Now(), time.Duration(skipped.Load())
		return ledger.Reading{Wall: r.Wall.Add(d), Mono: r.Mono + d}
	}
	return func(d time.Duration) { skipped.Add(int64(d)) }
}

// UseSkippingClock is like the function, for a test that skips while the node runs. An append that was in
// flight seems to have stalled, and requests would be refused, so `skip` waits until it has finished.
func (r *Fixture) UseSkippingClock() (skip func(time.Duration)) {
	move := UseSkippingClock(&r.Opts)
	return func(d time.Duration) {
		move(d)
		if r.Node != nil {
			Must(r, embedded.HooksOf(r.Node).AwaitWriter(r.Context()))
		}
	}
}

// UseWrongClock sets the ledger's wall clock ahead, from the next start on.
func UseWrongClock(o *embedded.Options, ahead time.Duration) { UseSteppingClock(o)(ahead) }

// UseSteppingClock gives the ledger a wall clock that `step` moves, from the next start on.
func UseSteppingClock(o *embedded.Options) (step func(time.Duration)) {
	var stepped atomic.Int64
	o.Private.Clock = func() ledger.Reading {
		r := site.Now()
		return ledger.Reading{Wall: r.Wall.Add(time.Duration(stepped.Load())), Mono: r.Mono}
	}
	return func(d time.Duration) { stepped.Add(int64(d)) }
}
