package feed

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

const testTimeout = 3 * time.Minute

// A fixture is an in-memory log with a real feed stream.
type fixture struct {
	testing.TB
	js     jetstream.JetStream
	nc     *nats.Conn
	log    *eventlog.Memory
	source logReader // replaces the log in the feeds, unless it is nil
	cfg    Config
	epochs atomic.Int64 // number of epochs created
	read   atomic.Int64
	limit  int // maximum entries per read; 0 means no limit

	mu   sync.Mutex
	last events.Stored
	end  End
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	running := goleak.IgnoreCurrent()
	t.Cleanup(func() { goleak.VerifyNone(t, running) })
	return newParallelFixture(t)
}

// newParallelFixture is like newFixture, but it omits the goroutine leak check so that it can be
// used in parallel tests.
func newParallelFixture(t testing.TB) *fixture {
	t.Helper()
	server, err := natsserver.Start(t.Context(), natsserver.Options{StoreDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Shutdown(context.Background()) })
	s := &fixture{TB: t}
	if s.nc, err = server.Conn(t.Context(), natsserver.Ledger); err == nil {
		t.Cleanup(s.nc.Close)
		s.js, err = jetstream.New(s.nc)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.cfg = Config{LedgerID: "01LEDGER", MaxBytes: 64 << 20, Wait: 2 * time.Second, Opened: func(context.Context) error { return nil },
		NewEpoch: func() string { return fmt.Sprint("epoch ", s.epochs.Add(1)) },
		End: func() End {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.end
		}}
	s.cfg.Await = func(ctx context.Context, seq uint64) error {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for s.cfg.End().Seq < seq {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-tick.C:
			}
		}
		return nil
	}
	s.cfg.Frames = func() (io.WriteCloser, error) { return server.Frames(natsserver.Ledger) }
	s.resetLog("")
	return s
}

// resetLog replaces the log with an empty one. Passing a different actor makes the new log's
// entries differ from the previous ones, which simulates a different history.
func (fx *fixture) resetLog(by events.Actor) {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	fx.log, fx.last, fx.end = eventlog.NewMemory("01LEDGER", time.Unix(0, 0)), events.Stored{SHA256: events.ZeroDigest}, End{}
	fx.last.Writer = events.Incarnation(by)
}

// appendEntries appends one log entry for each argument. Each argument specifies the number of
// events in its entry.
func (fx *fixture) appendEntries(sizes ...int) {
	fx.Helper()
	for _, size := range sizes {
		e := events.Entry{V: events.Format, LedgerID: "01LEDGER", Seq: fx.last.Seq + 1, Prev: fx.last.SHA256, Time: 1, Writer: fx.last.Writer}
		for i := range size {
			e.Events = append(e.Events, events.Event{V: events.Format, ID: events.EventID(fmt.Sprintf("%s%d.%d", fx.last.Writer, e.Seq, i)), Type: events.TypeTaskClosed,
				Time: 1, Tenant: "main", Actor: "main/operator", TaskID: "a \"task\"\n", Data: events.TaskClosed{Reason: strings.Repeat("x", 500)}})
		}
		next := events.Seal(e)
		if err := fx.log.Append(fx.Context(), next); err != nil {
			fx.Fatal(err)
		}
		fx.mu.Lock()
		fx.last, fx.end = next, End{Seq: next.Seq, Events: fx.end.Events + uint64(size), SHA256: next.SHA256, Offset: fx.end.Offset}
		fx.mu.Unlock()
	}
}

// countingLog is a log that counts reads and limits the number of entries that each read returns,
// like a server that limits the size of its replies.
type countingLog struct {
	*eventlog.Memory
	read  *atomic.Int64
	limit int
}

func (c countingLog) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	c.read.Add(1)
	if c.limit > 0 {
		limit = min(limit, c.limit)
	}
	return c.Memory.Read(ctx, from, limit)
}

// startFeed starts a feed and returns a function that stops it.
func (fx *fixture) startFeed() (f *Feed, stop func()) {
	fx.Helper()
	f, err := New(fx.nc, cmp.Or[logReader](fx.source, countingLog{fx.log, &fx.read, fx.limit}), fx.cfg)
	if err != nil {
		fx.Fatal(err)
	}
	ctx, cancel := context.WithCancel(fx.Context())
	over := make(chan struct{})
	go func() { defer close(over); f.Run(ctx) }()
	stop = sync.OnceFunc(func() { cancel(); <-over })
	fx.Cleanup(stop)
	return f, stop
}

// awaitStatus waits until the feed's status satisfies a condition.
func (fx *fixture) awaitStatus(f *Feed, holds func(wire.Feed) bool) wire.Feed {
	fx.Helper()
	for over := time.Now().Add(testTimeout); ; time.Sleep(5 * time.Millisecond) {
		now := f.Status(fx.Context())
		if holds(now) {
			return now
		}
		if time.Now().After(over) {
			fx.Fatalf("%+v, the log has %d events", now, fx.end.Events)
		}
	}
}

// awaitCaughtUp waits until the feed has published every event, and then checks that the published
// messages match the log.
func (fx *fixture) awaitCaughtUp(f *Feed) wire.Feed {
	fx.Helper()
	now := fx.awaitStatus(f, func(now wire.Feed) bool {
		return now.Behind == 0 && now.Reason == "" && now.Last == fx.end.Offset+fx.end.Events
	})
	stream, err := fx.js.Stream(fx.Context(), wire.FeedStream)
	if err != nil {
		fx.Fatal(err)
	}
	entries, err := fx.log.Read(fx.Context(), 1, int(fx.end.Seq))
	if err != nil {
		fx.Fatal(err)
	}
	number := fx.end.Offset
	for n := range entries {
		for i := range entries[n].Events {
			number++
			if number < now.First {
				continue
			}
			m, err := stream.GetMsg(fx.Context(), number)
			if err != nil {
				fx.Fatalf("event %d: %v", number, err)
			}
			if !messageMatches(newMessageBuilder().build(&entries[n], i), m.Subject, m.Header, m.Data) || !bytes.Equal(m.Data, events.CanonicalOf(&entries[n].Events[i])) {
				fx.Fatalf("event %d is %v %.300s", number, m.Header, m.Data)
			}
		}
	}
	return now
}
