package feed

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newLongFixture returns a fixture whose log has 2,400 events in 1,200 entries, of which about 200
// events fit the stream. The IDs are as long as real ones.
func newLongFixture(t *testing.T) *fixture {
	s := newFixture(t)
	s.resetLog(events.Actor(strings.Repeat("w", 20)))
	s.appendEntries(slices.Repeat([]int{1, 3}, 600)...)
	s.cfg.MaxBytes = 256 << 10
	return s
}

func (fx *fixture) streamInfo() *jetstream.StreamInfo {
	fx.Helper()
	stream, err := fx.js.Stream(fx.Context(), wire.FeedStream)
	if err != nil {
		fx.Fatal(err)
	}
	return stream.CachedInfo()
}

// An archivedLog has no cache, and fails to read its first entries while `failure` is set.
type archivedLog struct {
	*eventlog.Memory
	last    uint64
	failure atomic.Pointer[error]
	read    atomic.Int64 // entries
}

func (l *archivedLog) Recent(events.Digest) (events.Stored, bool) { return events.Stored{}, false }

func (l *archivedLog) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	if err := l.failure.Load(); err != nil && from <= l.last {
		return nil, eventlog.ArchiveError(*err)
	}
	entries, err := l.Memory.Read(ctx, from, limit)
	l.read.Add(int64(len(entries)))
	return entries, err
}

// archive makes the log's entries up to `last` unreadable.
func (fx *fixture) archive(last uint64, failure error) *archivedLog {
	l := &archivedLog{Memory: fx.log, last: last}
	l.failure.Store(&failure)
	fx.end.Archived, fx.source = last, l
	return l
}

// The stream has all that a stream from event 1 keeps, and little more is published (invariant F7).
func TestRebuiltFeedBeginsWithOldestEventThatFits(t *testing.T) {
	for name, hasFrames := range map[string]bool{"frames": true, "client library": false} {
		t.Run(name, func(t *testing.T) {
			s := newLongFixture(t)
			if !hasFrames {
				s.cfg.Frames = nil
			}
			if _, err := s.js.CreateStream(t.Context(), s.cfg.StreamConfig("whole")); err != nil {
				t.Fatal(err)
			}
			f, stop := s.startFeed()
			want := s.awaitCaughtUp(f).First
			stop()
			if err := s.js.DeleteStream(t.Context(), wire.FeedStream); err != nil {
				t.Fatal(err)
			}
			log := s.archive(1000, fs.ErrNotExist)
			f, _ = s.startFeed()
			first := s.awaitCaughtUp(f).First
			if begun := s.streamInfo().Config.FirstSeq; first != want || begun > want || begun+10 < want {
				t.Errorf("the stream began at event %d and now starts at %d, want about and exactly %d", begun, first, want)
			}
			if read, most := log.read.Load(), int64(s.end.Events-want)+2*entriesPerRead; read > most {
				t.Errorf("read %d entries, want at most %d", read, most)
			}
		})
	}
}

func TestRebuiltFeedHasNewestEventThatExceedsTheLimit(t *testing.T) {
	s := newLongFixture(t)
	s.cfg.MaxBytes = 10
	f, _ := New(s.nc, s.log, s.cfg)
	if got, err := f.findStart(t.Context()); err != nil || got != (cursor{ordinal: 2400, seq: 1200, index: 2}) {
		t.Errorf("start = %+v, %v, want the last event", got, err)
	}
}

// A node may be killed before its first message, and another node may want another first event.
func TestEmptyStreamKeepsItsFirstEvent(t *testing.T) {
	s := newLongFixture(t)
	killed, _ := New(s.nc, s.log, s.cfg)
	_, start, err := killed.create(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	s.cfg.MaxBytes *= 2
	rival, _ := New(s.nc, s.log, s.cfg)
	if _, _, err := rival.create(t.Context(), 0); !errors.Is(err, errResync) {
		t.Errorf("creating the stream again = %v, want %v", err, errResync)
	}
	f, _ := s.startFeed()
	if now := s.awaitCaughtUp(f); now.Epoch != killed.created || now.First != start.ordinal || now.First < 2000 {
		t.Errorf("status = %+v, want %s from event %d", now, killed.created, start.ordinal)
	}
}

func TestStartIsChosenFromTheEndOfTheLog(t *testing.T) {
	s := newLongFixture(t)
	var hasCaughtUp atomic.Bool
	end, await := s.cfg.End, s.cfg.Await
	s.cfg.End = func() End {
		if !hasCaughtUp.Load() {
			return End{}
		}
		return end()
	}
	s.cfg.Await = func(ctx context.Context, seq uint64) error {
		hasCaughtUp.Store(true)
		return await(ctx, seq)
	}
	f, _ := s.startFeed()
	s.awaitCaughtUp(f)
	if got := s.streamInfo().Config.FirstSeq; got < 2000 {
		t.Errorf("the stream began at event %d, want one after 2000", got)
	}
}

// Events that fit are left out only if an operator has given them up.
func TestRebuildWaitsForTheArchive(t *testing.T) {
	for name, isLost := range map[string]bool{"until it returns": false, "until it is forgotten": true} {
		t.Run(name, func(t *testing.T) {
			s := newLongFixture(t)
			log := s.archive(1170, fs.ErrNotExist)
			var forgotten atomic.Uint64
			s.cfg.Forgotten = forgotten.Load
			f, _ := s.startFeed()
			s.awaitStatus(f, func(now wire.Feed) bool { return strings.Contains(now.Reason, eventlog.ErrArchive.Error()) })
			if isLost {
				forgotten.Store(1170)
			} else {
				log.failure.Store(nil)
			}
			const firstUnarchived = 2341
			if first := s.awaitCaughtUp(f).First; isLost != (first == firstUnarchived) || first > firstUnarchived {
				t.Errorf("the stream starts at event %d, want %d only without the archive, and otherwise less", first, firstUnarchived)
			}
			if read := log.read.Load(); isLost && read != 2*30 {
				t.Errorf("read %d entries, want 30 for the search and 30 for the messages", read)
			}
		})
	}
}

func TestReplicatedFeedBeginsWithOldestEventThatFits(t *testing.T) {
	tiertest.System(t)
	s := newLongFixture(t)
	cluster := testkit.StartCluster(t, &server.Options{JetStreamMaxStore: 1 << 30})
	var err error
	if s.nc, err = nats.Connect(cluster.URLs()); err == nil {
		t.Cleanup(s.nc.Close)
		s.js, err = jetstream.New(s.nc)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.cfg.Replicas, s.cfg.Frames = 3, nil
	f, _ := s.startFeed()
	for _, offset := range []uint64{0, gapOffset} {
		s.appendRecovery(true, offset)
		first := s.awaitStatus(f, func(now wire.Feed) bool { return now.Last == offset+s.end.Events }).First
		if begun := s.streamInfo().Config.FirstSeq; begun > first || begun+10 < first {
			t.Errorf("the stream began at event %d, want about %d", begun, first)
		}
	}
}

// A slowLog takes some time for each read.
type slowLog struct {
	archivedLog
	delay time.Duration
}

func (l *slowLog) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	time.Sleep(l.delay)
	return l.archivedLog.Read(ctx, from, limit)
}

// The search and the publishing each read 19 batches, which takes longer than the patience.
func TestAwaitEventOutlastsARebuild(t *testing.T) {
	tiertest.System(t)
	s := newLongFixture(t)
	s.cfg.MaxBytes = 64 << 20
	s.source = &slowLog{archivedLog{Memory: s.log}, 200 * time.Millisecond}
	f, _ := s.startFeed()
	if err := f.AwaitEvent(t.Context(), s.cfg.End().Events, 3*time.Second); err != nil {
		t.Error(err)
	}
}

func TestAwaitEventReportsAStall(t *testing.T) {
	s := newLongFixture(t)
	s.archive(1170, fs.ErrNotExist)
	f, _ := s.startFeed()
	s.awaitStatus(f, func(now wire.Feed) bool { return strings.Contains(now.Reason, eventlog.ErrArchive.Error()) })
	err := f.AwaitEvent(t.Context(), s.cfg.End().Events, 100*time.Millisecond)
	if err == nil || !strings.Contains(err.Error(), eventlog.ErrArchive.Error()) {
		t.Errorf("error = %v, want the archive's", err)
	}
}
