package feed

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// F1, F3: several feeds can write concurrently without conflict.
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

// F2, F3: the feed recovers from any damage to the stream, while it runs or while it is stopped.
func TestRecoversFromStreamDamage(t *testing.T) {
	purged := func(s *fixture) error {
		stream, err := s.js.Stream(s.Context(), wire.FeedStream)
		if err != nil {
			return err
		}
		cfg := stream.CachedInfo().Config
		cfg.MaxAge = 100 * time.Millisecond // expire the messages, because the stream denies purges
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
		stoppedOnly bool // applies only while the feed is stopped
	}{
		{name: "nothing", damage: func(*fixture) error { return nil }},
		{name: "deleted", rebuilds: true, damage: func(s *fixture) error { return s.js.DeleteStream(s.Context(), wire.FeedStream) }},
		{name: "empty", damage: purged, stoppedOnly: true},
		{name: "a foreign message", rebuilds: true, damage: foreign},
		{name: "a foreign message long ago", rebuilds: true, stoppedOnly: true, damage: func(s *fixture) error {
			if err := foreign(s); err != nil {
				return err
			}
			// Follow it with the message that would have had the next number.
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

// F3: a stream that is deleted while the log is idle is rebuilt without waiting for the next event.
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

// F3: foreign messages in the stream only cause a rebuild with a new epoch.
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
	for { // a trailing foreign message may not have been detected yet
		stream, err := f.attach(t.Context())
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

// F3: a paused or partitioned node may have seen fewer events than the stream contains. This must
// not trigger a rebuild of the feed.
func TestLaggingNodeKeepsFeed(t *testing.T) {
	s := newFixture(t)
	s.cfg.Wait = 500 * time.Millisecond
	s.appendEntries(1)
	early := s.end
	s.appendEntries(3, 256)
	f, stop := s.startFeed()
	epoch := s.awaitCaughtUp(f).Epoch
	stop()
	shows := func(end End) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.end = end
	}
	all := s.end
	shows(early)
	f, _ = s.startFeed()
	s.awaitStatus(f, func(now wire.Feed) bool {
		return strings.Contains(now.Reason, "the log has been read only up to entry 1 of 3")
	})
	shows(all)
	if now := s.awaitCaughtUp(f); now.Epoch != epoch {
		t.Errorf("epoch %q, then %q", epoch, now.Epoch)
	}
}

// F4: a stream that effectd did not create is left untouched. The feed reports the conflict, and
// resumes once that stream is deleted.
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
