package eventlog

import (
	"context"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// If an entry is missing from the stream, a consumer silently skips it, so Tail must detect the gap
// itself (invariant L5).
func TestTailDetectsSkippedEntry(t *testing.T) {
	t.Parallel()
	r := newStreamFixtureFactory(Config{})(t)
	list := newTestEntries(1+3*prefetchMessages, "a", 0)
	var delivered []events.Stored
	following, filled, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		done <- r.log.Tail(testContext(t), 1, events.ZeroDigest, func(e events.Stored) error {
			delivered = append(delivered, e)
			if e.Seq == 1 {
				close(following)
				<-filled
			}
			return nil
		})
	}()
	await(t, "a consumer", func() bool {
		info, err := r.log.(*Stream).fetchInfo(testContext(t))
		return err == nil && info.State.Consumers == 1
	})
	appendAll(t, r.log, list[:1])
	<-following
	appendAll(t, r.log, list[1:])
	r.remove(2 * prefetchMessages) // the consumer has not prefetched this entry yet
	close(filled)
	wantDistrust(t, <-done, 2*prefetchMessages)
	wantEntries(t, delivered, list[:2*prefetchMessages-1])
}

// When a subscriber's buffer overflows, the subscriber notices immediately instead of waiting for
// the next periodic check (invariant L5).
func TestLocalTailDetectsOverflow(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		var a appendNotifier
		appended, unsubscribe := a.subscribe()
		defer unsubscribe()
		list := newTestEntries(2*cap(appended), "a", 0)
		for _, e := range list {
			a.notify(e)
		}
		var delivered []events.Stored
		tail := tailer{next: 1, local: appended, fn: func(e events.Stored) error {
			delivered = append(delivered, e)
			return nil
		}}
		began := time.Now()
		if err := tail.followLocalAppends(t.Context()); err != nil || time.Since(began) > 0 {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
		wantEntries(t, delivered, list[:cap(appended)-1])
	})
}

// A tail that follows local appends delivers every entry exactly once. This includes an entry whose
// acknowledgement was lost, an entry from another writer, and the entries that follow them
// (invariants L2 and L5).
func TestLocalTailDeliversUnacknowledgedEntries(t *testing.T) {
	t.Parallel()
	s, p, direct := newProxiedStream(t, Config{AckWait: 20 * time.Millisecond, Alone: true})
	list := newTestEntries(6, "a", 0)
	got, done := make(chan events.Stored, len(list)), make(chan error, 1)
	go func() {
		done <- s.Tail(testContext(t), 1, events.ZeroDigest, func(e events.Stored) error {
			if got <- e; e.Seq == 6 {
				return errStopTailing
			}
			return nil
		})
	}()
	appendAll(t, s, list[:2])
	wantEntries(t, []events.Stored{<-got, <-got}, list[:2])
	published := p.Arm(testkit.DropReplies, appendCommand)
	ctx, cancel := context.WithCancel(testContext(t))
	unknown := make(chan error, 1)
	go func() { unknown <- s.Append(ctx, list[2]) }()
	<-published
	awaitEntry(t, direct, 3)
	cancel()
	wantError(t, <-unknown, ErrAppendUnknown)
	p.Disconnect()
	wantEntries(t, []events.Stored{<-got}, list[2:3])
	appendAll(t, direct, list[3:4])
	wantEntries(t, []events.Stored{<-got}, list[3:4])
	appendAll(t, s, list[4:])
	wantEntries(t, []events.Stored{<-got, <-got}, list[4:])
	wantError(t, <-done, errStopTailing)
}
