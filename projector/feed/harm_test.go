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

// F1, F3: several that write at once disagree about nothing.
func TestSeveralFeeds(t *testing.T) {
	s := tell(t)
	s.adds(100)
	one, _ := s.runs()
	epoch := s.caught(one).Epoch
	two, _ := s.runs()
	for range 20 {
		s.adds(3, 40, 1)
	}
	if s.caught(one).Epoch != epoch || s.caught(two).Epoch != epoch {
		t.Error("the feed was made anew")
	}
}

// F2, F3: whatever became of the stream, while the feed runs or between two lives.
func TestHarm(t *testing.T) {
	purged := func(s *story) error {
		stream, err := s.js.Stream(s.Context(), wire.FeedStream)
		if err != nil {
			return err
		}
		cfg := stream.CachedInfo().Config
		cfg.MaxAge = 100 * time.Millisecond // the server has no finer knife: it denies to purge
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
	foreign := func(s *story) error {
		_, err := s.js.Publish(s.Context(), "effects.event.main.charge.settled", []byte("{}"))
		return err
	}
	for _, c := range []struct {
		name  string
		harm  func(*story) error
		anew  bool
		still bool // only between two lives
	}{
		{name: "nothing", harm: func(*story) error { return nil }},
		{name: "deleted", anew: true, harm: func(s *story) error { return s.js.DeleteStream(s.Context(), wire.FeedStream) }},
		{name: "empty", harm: purged, still: true},
		{name: "a foreign message", anew: true, harm: foreign},
		{name: "a foreign message long ago", anew: true, still: true, harm: func(s *story) error {
			if err := foreign(s); err != nil {
				return err
			}
			// What the next event would have been stands behind it.
			s.adds(2)
			m := newMessageBuilder().build(&s.last, 1)
			_, err := s.js.PublishMsg(s.Context(), m)
			return err
		}},
		{name: "another history", anew: true, still: true, harm: func(s *story) error { s.begin("other"); s.adds(1, 3, 256, 1); return nil }},
		{name: "a shorter history", anew: true, still: true, harm: func(s *story) error { s.begin(""); s.adds(1); return nil }},
		{name: "another ledger", anew: true, still: true, harm: func(s *story) error {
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
			if running && c.still {
				continue
			}
			t.Run(fmt.Sprintf("%s, running %v", c.name, running), func(t *testing.T) {
				t.Parallel()
				s := tellQuietly(t)
				s.adds(1, 3, 256, 2)
				f, stop := s.runs()
				epoch := s.caught(f).Epoch
				if !running {
					stop()
				}
				if err := c.harm(s); err != nil {
					t.Fatal(err)
				}
				s.adds(2, 1)
				if !running {
					f, _ = s.runs()
				}
				if c.anew {
					s.until(f, func(now wire.Feed) bool { return now.Epoch != "" && now.Epoch != epoch })
				}
				if now := s.caught(f); !c.anew && now.Epoch != epoch {
					t.Errorf("epoch %q, then %q", epoch, now.Epoch)
				}
			})
		}
	}
}

// F3: a stream that is deleted while nothing happens is made anew before something does.
func TestDeletedInSilence(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := tellQuietly(t)
	s.adds(1, 3)
	f, _ := s.runs()
	epoch := s.caught(f).Epoch
	if err := s.js.DeleteStream(t.Context(), wire.FeedStream); err != nil {
		t.Fatal(err)
	}
	s.until(f, func(now wire.Feed) bool { return now.Epoch != "" && now.Epoch != epoch && now.Behind == 0 })
}

// F3: whoever publishes among the events, however often, ends an epoch and nothing else.
func TestForeignMessagesAmongEvents(t *testing.T) {
	s := tell(t)
	f, stop := s.runs()
	s.adds(1)
	s.caught(f)
	for n := range 30 {
		if err := s.nc.Publish("effects.event.main.charge.settled", []byte("{}")); err != nil {
			t.Fatal(err)
		}
		s.adds(100, n+1)
		s.until(f, func(now wire.Feed) bool { return now.Last > 0 })
	}
	s.until(f, func(now wire.Feed) bool { return now.Behind == 0 })
	stop()
	f, _ = s.runs()
	for { // a foreign message may be the last one, and not found yet
		stream, err := f.attach(t.Context())
		if err == nil {
			_, err = f.resume(t.Context(), stream)
		}
		if err == nil {
			break
		}
	}
	if now := s.caught(f); now.Epoch == "epoch 1" {
		t.Error("the feed keeps its epoch")
	}
}

// F3: a node that was paused, or cut off from the log, has seen less than others have fed.
// That proves nothing about the feed.
func TestBehindTheFeed(t *testing.T) {
	s := tell(t)
	s.cfg.Wait = 500 * time.Millisecond
	s.adds(1)
	early := s.end
	s.adds(3, 256)
	f, stop := s.runs()
	epoch := s.caught(f).Epoch
	stop()
	shows := func(end End) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.end = end
	}
	all := s.end
	shows(early)
	f, _ = s.runs()
	s.until(f, func(now wire.Feed) bool {
		return strings.Contains(now.Reason, "the log has been read only up to entry 1 of 3")
	})
	shows(all)
	if now := s.caught(f); now.Epoch != epoch {
		t.Errorf("epoch %q, then %q", epoch, now.Epoch)
	}
}

// F4: a stream that is not ours is left alone; the feed says so, and goes on when it is
// gone.
func TestNotOurs(t *testing.T) {
	s := tell(t)
	s.adds(4)
	if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: wire.FeedStream, Subjects: []string{"mine"}}); err != nil {
		t.Fatal(err)
	}
	f, _ := s.runs()
	s.until(f, func(now wire.Feed) bool {
		return strings.Contains(now.Reason, "was not created by effectd") && now.Behind == 4
	})
	if err := s.js.DeleteStream(t.Context(), wire.FeedStream); err != nil {
		t.Fatal(err)
	}
	s.caught(f)
}
