package eventlog

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

// appendCommand begins each append in the NATS protocol.
const appendCommand = "HPUB " + wire.LogSubject + " "

// newProxiedStream returns a stream that connects through a proxy, the proxy itself, and a second
// stream that connects directly.
func newProxiedStream(t *testing.T, cfg Config) (s *Stream, p *testkit.Proxy, direct *Stream) {
	srv := startServer(t, t.TempDir())
	direct = createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	p = testkit.StartProxy(t, srv.Addr().String(), 0)
	short := cfg.AckWait
	cfg.LedgerID, cfg.AckWait = testLedgerID, time.Minute
	s, err := Attach(testContext(t), connect(t, p.Address), cfg)
	if err != nil {
		t.Fatal(err)
	}
	s.cfg.AckWait = cmp.Or(short, defaultAckWait)
	return s, p, direct
}

// awaitEntry waits until the entry with the given sequence number can be read from l, which should
// use a different connection than the writer.
func awaitEntry(t *testing.T, l Log, seq uint64) {
	t.Helper()
	_, err := collectEntries(testContext(t), l, seq, "", seq)
	wantError(t, err, errStopTailing)
}

// Append succeeds if the entry is stored but the connection drops before the acknowledgement
// arrives (invariant L2).
func TestAppendSucceedsWhenAckIsLostInDisconnect(t *testing.T) {
	s, p, direct := newProxiedStream(t, Config{AckWait: time.Hour})
	list := newTestEntries(4, "a", 0)
	appendAll(t, s, list[:2])
	published := p.Arm(testkit.DropReplies, appendCommand)
	done := make(chan error, 1)
	go func() { done <- s.Append(testContext(t), list[2]) }()
	<-published
	awaitEntry(t, direct, 3)
	p.Disconnect()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	appendAll(t, s, list[3:])
	wantEntries(t, mustReadAll(t, direct), list)
}

// If the acknowledgement is lost and the server stops replying, the outcome of the append is
// unknown. The writer may then publish the same entry again, but not a different one (invariants L2
// and L4).
func TestAppendWithLostAckIsUnknown(t *testing.T) {
	s, p, direct := newProxiedStream(t, Config{AckWait: 20 * time.Millisecond})
	list := newTestEntries(4, "a", 0)
	appendAll(t, s, list[:2])
	published := p.Arm(testkit.DropReplies, appendCommand)
	ctx, cancel := context.WithCancel(testContext(t))
	done := make(chan error, 1)
	go func() { done <- s.Append(ctx, list[2]) }()
	<-published
	awaitEntry(t, direct, 3)
	cancel()
	err := <-done
	wantError(t, err, ErrAppendUnknown)
	for _, proven := range []error{ErrUnavailable, ErrFull, ErrConflict, ErrClosed, ErrUntrusted} {
		if errors.Is(err, proven) {
			t.Fatalf("%v matches %v", err, proven)
		}
	}

	soon, stop := context.WithTimeout(testContext(t), 50*time.Millisecond)
	defer stop()
	wantError(t, s.Append(soon, newTestEntry(&list[1], "b", 0)), ErrAppendUnknown)
	p.Disconnect()
	appendAll(t, s, list[2:])
	wantEntries(t, mustReadAll(t, direct), list)
}

// If an entry is lost in transit, the writer must resend it before publishing any other entry
// (invariant L4).
func TestAppendLostInTransitIsUnknown(t *testing.T) {
	s, p, direct := newProxiedStream(t, Config{AckWait: 20 * time.Millisecond})
	list := newTestEntries(3, "a", 0)
	appendAll(t, s, list[:2])
	published := p.Arm(testkit.DropRequests, appendCommand)
	ctx, cancel := context.WithCancel(testContext(t))
	done := make(chan error, 1)
	go func() { done <- s.Append(ctx, list[2]) }()
	<-published
	cancel()
	wantError(t, <-done, ErrAppendUnknown)
	p.Disconnect()
	await(t, "a new connection", s.nc.IsConnected)
	wantError(t, s.Append(testContext(t), newTestEntry(&list[1], "b", 0)), ErrConflict)
	wantEntries(t, mustReadAll(t, direct), list)
	appendAll(t, s, list[2:])
	wantEntries(t, mustReadAll(t, direct), list)
}

// If a reply is lost and the writer then finds another writer's entry at the same sequence number,
// Append reports a conflict (invariant L3).
func TestUnresolvedAppendDetectsConflict(t *testing.T) {
	srv := startServer(t, t.TempDir())
	direct := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	p := testkit.StartProxy(t, srv.Addr().String(), 0)
	s, err := Attach(testContext(t), connect(t, p.Address), Config{LedgerID: testLedgerID})
	if err != nil {
		t.Fatal(err)
	}
	list := newTestEntries(3, "a", 0)
	appendAll(t, s, list[:2])
	foreign := newTestEntry(&list[1], "b", 0)
	s.pending = &list[2] // simulate an attempt that was sent but never arrived
	appendAll(t, direct, []events.Stored{foreign})
	wantError(t, s.Append(testContext(t), list[2]), ErrConflict)
	appendAll(t, s, []events.Stored{newTestEntry(&foreign, "a", 0)})
	if got := mustReadAll(t, direct); len(got) != 4 {
		t.Fatal(len(got))
	}
}

// The writer forgets an unresolved append once an entry has been stored at that append's sequence
// number (invariant L4).
func TestAppendDropsSupersededPendingEntry(t *testing.T) {
	srv := startServer(t, t.TempDir())
	s := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	list := newTestEntries(3, "a", 0)
	s.pending = &list[0]
	appendAll(t, attachStream(t, srv.ClientURL()), list[:1])
	wantError(t, s.Append(testContext(t), newTestEntry(nil, "b", 0)), ErrConflict)
	appendAll(t, s, list[1:])
	wantEntries(t, mustReadAll(t, s), list)
}

func attachStream(t *testing.T, url string) *Stream {
	t.Helper()
	s, err := Attach(testContext(t), connect(t, url), Config{LedgerID: testLedgerID})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// When several writers race to append, exactly one of them succeeds for each sequence number
// (invariants L1 and L3).
func TestOnlyOneRacingWriterWinsEachSequence(t *testing.T) {
	const writers, last = 4, 120
	srv := startServer(t, t.TempDir())
	reader := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	var won [last + 1]atomic.Int32
	group, ctx := errgroup.WithContext(testContext(t))
	for w := range writers {
		s, by := attachStream(t, srv.ClientURL()), string(rune('a'+w))
		group.Go(func() error { return raceAppends(ctx, s, by, last, &won) })
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	for _, e := range mustReadAll(t, reader) {
		if n := won[e.Seq].Load(); n != 1 {
			t.Fatalf("entry %d has %d winners", e.Seq, n)
		}
	}
}

func raceAppends(ctx context.Context, s *Stream, by string, last uint64, won *[121]atomic.Int32) error {
	var tip *events.Stored
	for {
		known, next := uint64(0), newTestEntry(tip, by, rand.IntN(100))
		if tip != nil {
			known = tip.Seq
		}
		if known >= last {
			return nil
		}
		err := s.Append(ctx, next)
		switch {
		case err == nil:
			won[next.Seq].Add(1)
			tip = &next
		case errors.Is(err, ErrConflict):
			behind, err := s.Read(ctx, known+1, 0)
			if err != nil && !errors.Is(err, ErrUnavailable) {
				return err
			}
			// An empty result means that a replica is lagging or that an election is in progress.
			if n := len(behind); n > 0 {
				tip = &behind[n-1]
			}
		default:
			return err
		}
	}
}

// This test kills the server while entries are being appended, tailed and delivered. Every
// acknowledged entry must be stored exactly once, and the readers must resume (invariants L1 and
// L2).
func TestAckedEntriesSurviveServerKill(t *testing.T) {
	t.Parallel()
	const last = 400
	store := t.TempDir()
	srv := startServerProcess(t, store, porttest.Free(t))
	s := createLog(t, srv.url, Config{LedgerID: testLedgerID, AckWait: 500 * time.Millisecond})
	list := newTestEntries(last, "a", 200)
	group, ctx := errgroup.WithContext(testContext(t))
	acked := make(chan uint64, last)
	group.Go(func() error {
		defer close(acked)
		for _, e := range list {
			if err := s.Append(ctx, e); err != nil {
				return err
			}
			acked <- e.Seq
		}
		return nil
	})
	var tailed []events.Stored
	reader := attachStream(t, srv.url)
	group.Go(func() (err error) {
		if tailed, err = collectEntries(ctx, reader, 1, events.ZeroDigest, last); errors.Is(err, errStopTailing) {
			err = nil
		}
		return err
	})
	group.Go(func() error { return consumeDeliveries(ctx, reader, last) })
	kills := 0
	for seq := range acked {
		if seq%100 == 50 {
			srv.kill()
			srv = startServerProcess(t, store, srv.port(t))
			kills++
		}
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	if kills != 4 {
		t.Fatalf("the server was killed %d times, want 4", kills)
	}
	wantEntries(t, mustReadAll(t, attachStream(t, srv.url)), list)
	wantEntries(t, tailed, list)
}

// consumeDeliveries consumes deliveries until it has seen each entry at least once.
func consumeDeliveries(ctx context.Context, l Log, last int) error {
	d := l.Follow("dispatcher", 1)
	defer d.Stop()
	for seen := map[uint64]bool{}; len(seen) < last; {
		got, err := d.Next(ctx)
		if err != nil {
			return err
		}
		seen[got.Seq] = true
	}
	return nil
}

// Appending to a full log fails with [ErrFull] and leaves the existing entries intact (invariant
// L3).
func TestAppendToFullLogReturnsErrFull(t *testing.T) {
	srv := startServer(t, t.TempDir())
	s := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID, MaxBytes: 20_000})
	list := newTestEntries(10, "a", 4000)
	var err error
	n := 0
	for ; n < len(list) && err == nil; n++ {
		err = s.Append(testContext(t), list[n])
	}
	wantError(t, err, ErrFull)
	wantEntries(t, mustReadAll(t, s), list[:n-1])
}

// Append returns [ErrUnavailable] in several cases where it is certain that the entry was not
// stored (invariant L3).
func TestAppendReturnsErrUnavailableWhenNotStored(t *testing.T) {
	srv := startServer(t, t.TempDir())
	s := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	list := newTestEntries(2, "a", 0)
	appendAll(t, s, list[:1])
	// This entry exceeds the server's maximum payload size.
	wantError(t, s.Append(testContext(t), newTestEntry(&list[0], "a", 2<<20)), ErrUnavailable)
	wantError(t, s.Append(testContext(t), events.Stored{}), ErrUnavailable)
	broken := list[1].Entry
	broken.Prev = events.ZeroDigest
	wantError(t, s.Append(testContext(t), events.Seal(broken)), ErrUnavailable)
	ctx, cancel := context.WithCancel(testContext(t))
	cancel()
	wantError(t, s.Append(ctx, list[1]), ErrUnavailable)
	srv.Stop()
	await(t, "the connection lost", func() bool { return !s.nc.IsConnected() })
	ctx, cancel = context.WithTimeout(testContext(t), 100*time.Millisecond)
	defer cancel()
	wantError(t, s.Append(ctx, list[1]), ErrUnavailable)
	s.nc.Close()
	wantError(t, s.Append(testContext(t), list[1]), ErrClosed)
	wantError(t, s.Tail(testContext(t), 1, "", func(events.Stored) error { return nil }), ErrClosed)
	_, err := s.Read(testContext(t), 1, 0)
	wantError(t, err, ErrClosed)
}

// If the server acknowledges an entry as a duplicate of a message with a different sequence number,
// the entry is not treated as stored (invariant L3).
func TestDuplicateAckDoesNotCountAsStored(t *testing.T) {
	srv := startServer(t, t.TempDir())
	s := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	list := newTestEntries(1, "a", 0)
	appendAll(t, s, list)
	again := newTestEntry(&list[0], "b", 0).Entry
	again.Events[0].ID = list[0].Events[0].ID
	wantError(t, s.Append(testContext(t), events.Seal(again)), ErrUnavailable)
	wantEntries(t, mustReadAll(t, s), list)
}

// If another stream captures the log's subject, an acknowledgement from that stream is not mistaken
// for one from the log.
func TestAckFromAnotherStreamIsRejected(t *testing.T) {
	srv := startServer(t, t.TempDir())
	s := createLog(t, srv.ClientURL(), Config{LedgerID: testLedgerID})
	admin := connect(t, srv.ClientURL())
	c := Config{}.StreamConfig()
	c.Subjects = []string{"elsewhere"}
	if _, err := admin.UpdateStream(testContext(t), c); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.CreateStream(testContext(t), jetstream.StreamConfig{Name: "OTHER", Subjects: []string{wire.LogSubject}}); err != nil {
		t.Fatal(err)
	}
	wantError(t, s.Append(testContext(t), newTestEntries(1, "a", 0)[0]), ErrUntrusted)
}

// A malformed acknowledgement leaves the append's outcome unknown.
func TestMalformedAckLeavesOutcomeUnknown(t *testing.T) {
	for _, body := range []string{"", "not json", `{"stream":7}`, `{"error":{"err_code":99999,"description":"new"}}`,
		`{"stream":"EFFECTS","seq":1,"duplicate":true}`} {
		if a, err := parseAck([]byte(body), 1); a != publishUnknown || err == nil {
			t.Fatalf("%q: %v %v", body, a, err)
		}
	}
	if a, err := parseAck([]byte(`{"stream":"EFFECTS","seq":2}`), 1); a != publishMisplaced || !errors.Is(err, ErrUntrusted) {
		t.Fatal(a, err)
	}
}
