package feed

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Several feeds can publish to the same stream concurrently without conflicting (invariants F1 and
// F3).
func TestConcurrentFeedsDoNotConflict(t *testing.T) {
	s := newFixture(t)
	s.appendEntries(100)
	one, _ := s.startFeed()
	epoch := s.awaitCaughtUp(one).Epoch
	two, _ := s.startFeed()
	for range 20 {
		s.appendEntries(3, 40, 1)
	}
	if s.awaitCaughtUp(one).Epoch != epoch || s.awaitCaughtUp(two).Epoch != epoch {
		t.Error("the feed was rebuilt")
	}
}

// The feed recovers from any damage to its stream, whether the damage occurs while the feed is
// running or while it is stopped (invariants F2 and F3).
func TestRecoversFromStreamDamage(t *testing.T) {
	tiertest.System(t)
	purged := func(s *fixture) error {
		stream, err := s.js.Stream(s.Context(), wire.FeedStream)
		if err != nil {
			return err
		}
		cfg := stream.CachedInfo().Config
		// let the messages expire, because the stream does not allow purging
		cfg.MaxAge = 100 * time.Millisecond
		if _, err := s.js.UpdateStream(s.Context(), cfg); err != nil {
			return err
		}
		for {
			if stream, err = s.js.Stream(s.Context(), wire.FeedStream); err != nil || stream.CachedInfo().State.Msgs == 0 {
				return err
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
	foreign := func(s *fixture) error {
		_, err := s.js.Publish(s.Context(), "effects.event.main.charge.settled", []byte("{}"))
		return err
	}
	for _, c := range []struct {
		name        string
		damage      func(*fixture) error
		rebuilds    bool
		stoppedOnly bool // the damage is inflicted only while the feed is stopped
	}{
		{name: "nothing", damage: func(*fixture) error { return nil }},
		{name: "deleted", rebuilds: true, damage: func(s *fixture) error { return s.js.DeleteStream(s.Context(), wire.FeedStream) }},
		{name: "empty", damage: purged, stoppedOnly: true},
		{name: "a foreign message", rebuilds: true, damage: foreign},
		{name: "a foreign message long ago", rebuilds: true, stoppedOnly: true, damage: func(s *fixture) error {
			if err := foreign(s); err != nil {
				return err
			}
			// After the foreign message, publish the valid message that belongs at the next
			// sequence number.
			s.appendEntries(2)
			m := newMessageBuilder().build(&s.last, 1)
			_, err := s.js.PublishMsg(s.Context(), m)
			return err
		}},
		{name: "another history", rebuilds: true, stoppedOnly: true, damage: func(s *fixture) error { s.resetLog("other"); s.appendEntries(1, 3, 256, 1); return nil }},
		{name: "a shorter history", rebuilds: true, stoppedOnly: true, damage: func(s *fixture) error { s.resetLog(""); s.appendEntries(1); return nil }},
		{name: "another ledger", rebuilds: true, stoppedOnly: true, damage: func(s *fixture) error {
			cfg := s.cfg
			cfg.LedgerID = "01OTHER"
			if err := s.js.DeleteStream(s.Context(), wire.FeedStream); err != nil {
				return err
			}
			_, err := s.js.CreateStream(s.Context(), cfg.StreamConfig("epoch of another"))
			return err
		}},
	} {
		for _, running := range []bool{true, false} {
			if running && c.stoppedOnly {
				continue
			}
			t.Run(fmt.Sprintf("%s, running %v", c.name, running), func(t *testing.T) {
				t.Parallel()
				s := newParallelFixture(t)
				s.appendEntries(1, 3, 256, 2)
				f, stop := s.startFeed()
				epoch := s.awaitCaughtUp(f).Epoch
				if !running {
					stop()
				}
				if err := c.damage(s); err != nil {
					t.Fatal(err)
				}
				s.appendEntries(2, 1)
				if !running {
					f, _ = s.startFeed()
				}
				if c.rebuilds {
					s.awaitStatus(f, func(now wire.Feed) bool { return now.Epoch != "" && now.Epoch != epoch })
				}
				if now := s.awaitCaughtUp(f); !c.rebuilds && now.Epoch != epoch {
					t.Errorf("epoch %q, then %q", epoch, now.Epoch)
				}
			})
		}
	}
}

// If the stream is deleted while the log is idle, the feed rebuilds it without waiting for the next
// event (invariant F3).
func TestDeletedStreamIsRebuiltWhileIdle(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newParallelFixture(t)
	s.appendEntries(1, 3)
	f, _ := s.startFeed()
	epoch := s.awaitCaughtUp(f).Epoch
	if err := s.js.DeleteStream(t.Context(), wire.FeedStream); err != nil {
		t.Fatal(err)
	}
	s.awaitStatus(f, func(now wire.Feed) bool { return now.Epoch != "" && now.Epoch != epoch && now.Behind == 0 })
}

// If another client publishes messages to the stream, the only consequence is that the feed is
// rebuilt with a new epoch (invariant F3).
func TestForeignMessagesCauseRebuild(t *testing.T) {
	s := newFixture(t)
	f, stop := s.startFeed()
	s.appendEntries(1)
	s.awaitCaughtUp(f)
	for n := range 30 {
		if err := s.nc.Publish("effects.event.main.charge.settled", []byte("{}")); err != nil {
			t.Fatal(err)
		}
		s.appendEntries(100, n+1)
		s.awaitStatus(f, func(now wire.Feed) bool { return now.Last > 0 })
	}
	s.awaitStatus(f, func(now wire.Feed) bool { return now.Behind == 0 })
	stop()
	f, _ = s.startFeed()
	for { // a foreign message at the end of the stream may not have been detected yet
		stream, err := f.openStream(t.Context())
		if err == nil {
			_, err = f.resume(t.Context(), stream)
		}
		if err == nil {
			break
		}
	}
	if now := s.awaitCaughtUp(f); now.Epoch == "epoch 1" {
		t.Error("the feed keeps its epoch")
	}
}

// A paused or partitioned node may have seen fewer events than the stream contains. That must not
// cause the feed to be rebuilt (invariant F3).
func TestLaggingNodeDoesNotRebuildFeed(t *testing.T) {
	s := newFixture(t)
	s.cfg.Wait = 500 * time.Millisecond
	s.appendEntries(1)
	early := s.end
	s.appendEntries(3, 256)
	f, stop := s.startFeed()
	epoch := s.awaitCaughtUp(f).Epoch
	stop()
	all := s.end
	s.setEnd(early)
	f, _ = s.startFeed()
	s.awaitStatus(f, func(now wire.Feed) bool {
		return strings.Contains(now.Reason, "only 1 of the log's 3 entries have been read")
	})
	s.setEnd(all)
	if now := s.awaitCaughtUp(f); now.Epoch != epoch {
		t.Errorf("epoch %q, then %q", epoch, now.Epoch)
	}
}

// If a stream with the feed's name exists but was not created by effectd, it is left untouched. The
// feed reports the conflict, and resumes once that stream has been deleted (invariant F4).
func TestForeignStreamIsNotModified(t *testing.T) {
	s := newFixture(t)
	s.appendEntries(4)
	if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: wire.FeedStream, Subjects: []string{"mine"}}); err != nil {
		t.Fatal(err)
	}
	f, _ := s.startFeed()
	s.awaitStatus(f, func(now wire.Feed) bool {
		return strings.Contains(now.Reason, "was not created by effectd") && now.Behind == 4
	})
	if err := s.js.DeleteStream(t.Context(), wire.FeedStream); err != nil {
		t.Fatal(err)
	}
	s.awaitCaughtUp(f)
}
