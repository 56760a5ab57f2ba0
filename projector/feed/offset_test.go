package feed

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/wire"
)

// gapOffset is about the offset after a gap in 2027.
const gapOffset = 1_800_000_000_000_000

// wantWholeLog waits until the feed has every event of the log, with the log's offset.
func (fx *fixture) wantWholeLog(f *Feed) (epoch string) {
	fx.Helper()
	now := fx.awaitCaughtUp(f)
	if want := fx.end.Offset + 1; now.First != want {
		fx.Errorf("first number = %d, want %d", now.First, want)
	}
	return now.Epoch
}

// Each gap rebuilds the feed once, and nothing else does (invariant F8).
func TestGapRebuildsFeedWithNewNumbers(t *testing.T) {
	s := newFixture(t)
	s.appendEntries(3, 2)
	f, stop := s.startFeed()
	s.wantWholeLog(f)
	for i, want := range []string{"epoch 2", "epoch 3"} {
		offset := gapOffset + uint64(i)*1e6
		s.appendRecovery(true, offset)
		s.appendEntries(300, 300)
		s.wantWholeLog(f)
		stop()
		s.appendRecovery(false, offset)
		f, stop = s.startFeed()
		if got := s.wantWholeLog(f); got != want {
			t.Errorf("epoch after gap %d, a restart and a move = %q, want %q", i+1, got, want)
		}
	}
}

// The stream may remain from another restore of the same backup, whose clock may have been ahead, or
// whose gap was in another log format.
func TestStreamOfAnotherRestoreIsRebuilt(t *testing.T) {
	s := newFixture(t)
	for _, offset := range []uint64{gapOffset, gapOffset + 1, gapOffset - 1, 0} {
		s.resetLog("")
		s.appendEntries(3, 2)
		s.appendRecovery(true, offset)
		f, stop := s.startFeed()
		s.wantWholeLog(f)
		stop()
	}
}

// A copied stream matches the log, and its original has used the next numbers. The node logs its takeover
// before the gap, and the projection may not have applied the gap when the feed starts.
func TestCopiedStreamGetsNoEventBeforeItsRebuild(t *testing.T) {
	s := newFixture(t)
	s.cfg.Wait = 100 * time.Millisecond
	s.appendEntries(3)
	f, stop := s.startFeed()
	epoch := s.wantWholeLog(f)
	stop()
	s.appendEntries(1)
	beforeGap := s.end
	s.appendRecovery(true, gapOffset)
	afterGap := s.end
	s.setEnd(beforeGap)
	f, stop = s.startFeed()
	now := s.awaitStatus(f, func(now wire.Feed) bool { return strings.Contains(now.Reason, "only 2 of the log's 3 entries") })
	if now.Epoch != epoch || now.Last != 3 {
		t.Errorf("status = %+v, want the copied stream with its 3 events", now)
	}
	stop()
	s.setEnd(afterGap)
	if got := f.Status(t.Context()).Behind; got != 5 {
		t.Errorf("lag of the copied stream = %d, want all 5 events", got)
	}
	if err := f.AwaitEvent(t.Context(), 1, time.Millisecond); err == nil {
		t.Error("AwaitEvent accepts the copied stream, want it to wait for the rebuild")
	}
}

func (fx *fixture) setEnd(end End) {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	fx.end = end
}

// A former leader that has not read the gap leaves the rebuilt stream alone.
func TestNodeBehindGapKeepsRebuiltStream(t *testing.T) {
	s := newFixture(t)
	s.appendEntries(3)
	beforeGap := s.end
	s.appendRecovery(true, gapOffset)
	afterGap := s.end
	f, stop := s.startFeed()
	epoch := s.wantWholeLog(f)
	stop()
	s.setEnd(beforeGap)
	s.cfg.Wait = 100 * time.Millisecond
	f, _ = s.startFeed()
	s.awaitStatus(f, func(now wire.Feed) bool { return strings.Contains(now.Reason, "only 1 of the log's 2 entries") })
	s.setEnd(afterGap)
	if got := s.wantWholeLog(f); got != epoch {
		t.Errorf("epoch = %q, want %q", got, epoch)
	}
}

// A node may be killed after the deletion, after the creation, or after any message.
func TestInterruptedRebuildContinues(t *testing.T) {
	for _, published := range []int{-1, 0, 1, 3} {
		s := newParallelFixture(t)
		s.appendEntries(3)
		before := s.last
		s.appendRecovery(true, gapOffset)
		s.appendEntries(2)
		if published >= 0 {
			killed, _ := New(s.nc, s.log, s.cfg)
			if _, _, err := killed.create(t.Context(), gapOffset); err != nil {
				t.Fatal(err)
			}
		}
		for i := range published {
			if _, err := s.js.PublishMsg(t.Context(), newMessageBuilder().build(&before, i)); err != nil {
				t.Fatal(err)
			}
		}
		f, stop := s.startFeed()
		if got := s.wantWholeLog(f); got != "epoch 1" {
			t.Errorf("epoch after %d messages = %q, want the first one", published, got)
		}
		stop()
	}
}

// Whichever node publishes it, a number names one event.
func TestConcurrentFeedsAgreeOnNewNumbers(t *testing.T) {
	s := newFixture(t)
	s.appendEntries(100)
	one, _ := s.startFeed()
	two, stop := s.startFeed()
	s.wantWholeLog(one)
	for i := range uint64(3) {
		s.appendRecovery(true, gapOffset+i*1e6)
		s.appendEntries(40, 1)
		s.awaitStatus(two, func(now wire.Feed) bool { return now.Behind == 0 })
	}
	stop()
	s.appendEntries(1)
	s.wantWholeLog(one)
}

// The size limit and the archiver count events, however high their numbers are (invariant F7).
func TestRenumberedFeedBeginsWithOldestEventThatFits(t *testing.T) {
	s := newLongFixture(t)
	s.appendRecovery(true, gapOffset)
	s.archive(1000, nats.ErrTimeout)
	f, stop := s.startFeed()
	if err := f.AwaitEvent(t.Context(), s.end.Events, testTimeout); err != nil {
		t.Fatal(err)
	}
	if now := f.Status(t.Context()); now.Last != gapOffset+2401 || now.First < gapOffset+2000 {
		t.Errorf("status = %+v, want the newest events up to %d", now, gapOffset+2401)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := f.AwaitEvent(ctx, s.end.Events+1, testTimeout); err == nil {
		t.Error("AwaitEvent accepts an event that the log lacks, want it to wait")
	}
	epoch := s.awaitCaughtUp(f).Epoch
	stop()
	f, _ = s.startFeed()
	s.appendEntries(1)
	if got := s.awaitCaughtUp(f).Epoch; got != epoch {
		t.Errorf("epoch after a restart = %q, want %q", got, epoch)
	}
}
