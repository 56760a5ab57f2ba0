package eventlog

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A fixture is a log under test, with functions that tamper with it.
type fixture struct {
	log    Log
	put    func(body []byte) // appends arbitrary bytes, bypassing the log's validation
	remove func(seq uint64)  // deletes a message
}

func newMemoryFixture(*testing.T) fixture {
	m := NewMemory(testLedgerID, time.Unix(1, 0))
	return fixture{log: m, put: m.Put, remove: func(seq uint64) { m.Damage(seq, nil) }}
}

func newStreamFixtureFactory(cfg Config) func(t *testing.T) fixture {
	cfg.LedgerID = testLedgerID
	return func(t *testing.T) fixture {
		srv := startServer(t, t.TempDir())
		js, foreign := connect(t, srv.ClientURL()), connect(t, srv.ClientURL())
		deletable := cfg.StreamConfig() // a configuration that Attach would reject
		deletable.DenyDelete = false
		stream, err := js.CreateStream(testContext(t), deletable)
		if err != nil {
			t.Fatal(err)
		}
		return fixture{
			log: newStream(js, stream, cfg),
			put: func(body []byte) {
				if _, err := foreign.PublishMsg(testContext(t), &nats.Msg{Subject: wire.LogSubject, Data: body}); err != nil {
					t.Fatal(err)
				}
			},
			remove: func(seq uint64) {
				if err := stream.DeleteMsg(testContext(t), seq); err != nil {
					t.Fatal(err)
				}
			},
		}
	}
}

// All log implementations and configurations satisfy the same contract.
func TestConformance(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) fixture{
		"memory": newMemoryFixture, "stream": newStreamFixtureFactory(Config{}), "polling": newStreamFixtureFactory(Config{Poll: time.Millisecond}),
		"alone": newStreamFixtureFactory(Config{Alone: true}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, rule := range conformanceTests {
				if name == "polling" && strings.HasPrefix(rule.name, "deliver") {
					continue // polling does not affect deliveries
				}
				t.Run(rule.name, func(t *testing.T) {
					t.Parallel()
					rule.check(t, open(t))
				})
			}
		})
	}
}

var conformanceTests = []struct {
	name  string
	check func(t *testing.T, r fixture)
}{
	{"empty", testEmptyLog},
	{"append and read", testAppendAndRead},
	{"append again", testAppendIsIdempotent},
	{"conflict", testAppendConflict},
	{"append after a gap", testAppendAfterGap},
	{"append on another entry", testAppendRejectsDifferentHashChain},
	{"read past the end", testReadPastEnd},
	{"tail", testTail},
	{"tail while appending", testTailWhileAppending},
	{"tail on another chain", testTailRejectsDifferentHashChain},
	{"gap", testReadDetectsGap},
	{"gap at the end", testGapAtEnd},
	{"gap at the beginning", testGapAtBeginning},
	{"broken hash chain", testBrokenChain},
	{"another sequence", testEntryWithWrongSequence},
	{"another ledger", testEntryFromAnotherLedger},
	{"not an entry", testInvalidEntry},
	{"deliveries", testDeliverAll},
	{"status", testStatus},
}

func testEmptyLog(t *testing.T, r fixture) {
	if got := mustReadAll(t, r.log); len(got) != 0 {
		t.Fatal(got)
	}
	if last, err := r.log.Last(testContext(t)); last != 0 || err != nil {
		t.Fatal(last, err)
	}
}

// An entry is stored at exactly the sequence number that it specifies (invariant L1).
func testAppendAndRead(t *testing.T, r fixture) {
	list := newTestEntries(20, "a", 10)
	appendAll(t, r.log, list)
	wantEntries(t, mustReadAll(t, r.log), list)
	if last, err := r.log.Last(testContext(t)); last != 20 || err != nil {
		t.Fatal(last, err)
	}
	part, err := r.log.Read(testContext(t), 5, 3)
	if err != nil {
		t.Fatal(err)
	}
	wantEntries(t, part, list[4:7])
}

// Appending the same entry again at the same sequence number succeeds and does not change the log
// (invariant L2).
func testAppendIsIdempotent(t *testing.T, r fixture) {
	list := newTestEntries(3, "a", 0)
	appendAll(t, r.log, list)
	for _, e := range list {
		if err := r.log.Append(testContext(t), e); err != nil {
			t.Fatal(err)
		}
	}
	wantEntries(t, mustReadAll(t, r.log), list)
}

// Appending a different entry at a sequence number that is already in use fails with [ErrConflict]
// (invariant L3).
func testAppendConflict(t *testing.T, r fixture) {
	list := newTestEntries(3, "a", 0)
	appendAll(t, r.log, list)
	wantError(t, r.log.Append(testContext(t), newTestEntry(&list[1], "b", 0)), ErrConflict)
	wantError(t, r.log.Append(testContext(t), newTestEntry(nil, "b", 0)), ErrConflict)
	wantEntries(t, mustReadAll(t, r.log), list)
}

func testAppendAfterGap(t *testing.T, r fixture) {
	list := newTestEntries(5, "a", 0)
	appendAll(t, r.log, list[:3])
	wantDistrust(t, r.log.Append(testContext(t), list[4]), 4)
	wantEntries(t, mustReadAll(t, r.log), list[:3])
}

func testAppendRejectsDifferentHashChain(t *testing.T, r fixture) {
	list, others := newTestEntries(3, "a", 0), newTestEntries(4, "b", 0)
	for _, e := range list {
		r.put(e.Body)
	}
	wantDistrust(t, r.log.Append(testContext(t), others[3]), 3)
	wantEntries(t, mustReadAll(t, r.log), list)
}

func testReadPastEnd(t *testing.T, r fixture) {
	appendAll(t, r.log, newTestEntries(3, "a", 0))
	if got, err := r.log.Read(testContext(t), 4, 0); err != nil || len(got) != 0 {
		t.Fatal(got, err)
	}
	_, err := r.log.Read(testContext(t), 5, 0)
	wantDistrust(t, err, 4)
}

var errStopTailing = errors.New("enough")

// collectEntries tails the log until the entry with the given sequence number has been delivered.
func collectEntries(ctx context.Context, l Log, from uint64, prev events.Digest, last uint64) ([]events.Stored, error) {
	var got []events.Stored
	err := l.Tail(ctx, from, prev, func(e events.Stored) error {
		got = append(got, e)
		if e.Seq == last {
			return errStopTailing
		}
		return nil
	})
	return got, err
}

func testTail(t *testing.T, r fixture) {
	list := newTestEntries(30, "a", 0)
	appendAll(t, r.log, list)
	got, err := collectEntries(testContext(t), r.log, 1, events.ZeroDigest, 30)
	wantError(t, err, errStopTailing)
	wantEntries(t, got, list)
	got, err = collectEntries(testContext(t), r.log, 11, list[9].SHA256, 20)
	wantError(t, err, errStopTailing)
	wantEntries(t, got, list[10:20])
	got, err = collectEntries(testContext(t), r.log, 11, "", 20)
	wantError(t, err, errStopTailing)
	wantEntries(t, got, list[10:20])

	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	wantError(t, r.log.Tail(ctx, 30, "", func(events.Stored) error { cancel(); return nil }), context.Canceled)
}

func testTailWhileAppending(t *testing.T, r fixture) {
	list := newTestEntries(300, "a", 0)
	ctx := testContext(t)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		for _, e := range list {
			if err := r.log.Append(ctx, e); err != nil {
				return err
			}
		}
		return nil
	})
	var got [3][]events.Stored
	for i := range got {
		group.Go(func() (err error) {
			got[i], err = collectEntries(ctx, r.log, 1, events.ZeroDigest, 300)
			if errors.Is(err, errStopTailing) {
				err = nil
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	for i := range got {
		wantEntries(t, got[i], list)
	}
}

// Most of the remaining tests in this file check invariant L5.
func testTailRejectsDifferentHashChain(t *testing.T, r fixture) {
	list := newTestEntries(5, "a", 0)
	appendAll(t, r.log, list)
	got, err := collectEntries(testContext(t), r.log, 3, list[0].SHA256, 5)
	wantDistrust(t, err, 3)
	wantEntries(t, got, nil)
}

// wantReadsStopAtDamage checks that Read and Tail return the entries before `seq` and then fail
// with a [Distrust] error for `seq`. It also checks that a read that starts at `seq` fails.
func wantReadsStopAtDamage(t *testing.T, r fixture, seq uint64, before []events.Stored) {
	t.Helper()
	got, err := readAll(testContext(t), r.log, 0)
	wantDistrust(t, err, seq)
	wantEntries(t, got, before)
	got, err = collectEntries(testContext(t), r.log, 1, events.ZeroDigest, 1000)
	wantDistrust(t, err, seq)
	wantEntries(t, got, before)
	_, err = r.log.Read(testContext(t), seq, 1)
	wantDistrust(t, err, seq)
}

func testReadDetectsGap(t *testing.T, r fixture) {
	list := newTestEntries(20, "a", 0)
	appendAll(t, r.log, list)
	r.remove(10)
	wantReadsStopAtDamage(t, r, 10, list[:9])
	_, err := r.log.Read(testContext(t), 11, 0)
	wantDistrust(t, err, 10)
}

func testGapAtEnd(t *testing.T, r fixture) {
	list := newTestEntries(20, "a", 0)
	appendAll(t, r.log, list)
	r.remove(20)
	_, err := r.log.Read(testContext(t), 21, 0)
	wantDistrust(t, err, 20)
}

func testGapAtBeginning(t *testing.T, r fixture) {
	appendAll(t, r.log, newTestEntries(20, "a", 0))
	r.remove(1)
	wantReadsStopAtDamage(t, r, 1, nil)
}

func testBrokenChain(t *testing.T, r fixture) {
	list := newTestEntries(3, "a", 0)
	appendAll(t, r.log, list)
	other := newTestEntries(4, "b", 0)
	r.put(other[3].Body)
	r.put(newTestEntry(&other[3], "b", 0).Body)
	wantReadsStopAtDamage(t, r, 4, list)
}

func testEntryWithWrongSequence(t *testing.T, r fixture) {
	list := newTestEntries(3, "a", 0)
	appendAll(t, r.log, list)
	e := newTestEntry(&list[2], "a", 0).Entry
	e.Seq = 7
	r.put(events.Seal(e).Body)
	wantReadsStopAtDamage(t, r, 4, list)
}

func testEntryFromAnotherLedger(t *testing.T, r fixture) {
	list := newTestEntries(3, "a", 0)
	appendAll(t, r.log, list)
	e := newTestEntry(&list[2], "a", 0).Entry
	e.LedgerID = "01OTHER"
	r.put(events.Seal(e).Body)
	wantReadsStopAtDamage(t, r, 4, list)
}

func testInvalidEntry(t *testing.T, r fixture) {
	list := newTestEntries(3, "a", 0)
	appendAll(t, r.log, list)
	r.put([]byte(`{"v":1}`))
	wantReadsStopAtDamage(t, r, 4, list)
}

func testDeliverAll(t *testing.T, r fixture) {
	list := newTestEntries(300, "a", 0)
	appendAll(t, r.log, list[:200])
	d := r.log.Follow("dispatcher", 101)
	defer d.Stop()
	appendAll(t, r.log, list[200:])
	for _, want := range list[100:] {
		got, err := d.Next(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		wantEntries(t, []events.Stored{got}, []events.Stored{want})
	}
	ctx, cancel := context.WithCancel(testContext(t))
	cancel()
	_, err := d.Next(ctx)
	wantError(t, err, context.Canceled)
	d.Stop()
	_, err = d.Next(testContext(t))
	wantError(t, err, ErrClosed)
}

func testStatus(t *testing.T, r fixture) {
	appendAll(t, r.log, newTestEntries(5, "a", 0))
	before, err := r.log.Status(testContext(t))
	if err != nil || before.FirstSeq != 1 || before.LastSeq != 5 || before.Messages != 5 || before.Bytes == 0 || before.Deleted != 0 {
		t.Fatal(before, err)
	}
	r.remove(3)
	after, err := r.log.Status(testContext(t))
	if err != nil || after.LastSeq != 5 || after.Messages != 4 || after.Deleted != 1 {
		t.Fatal(after, err)
	}
	if before.Fingerprint(testLedgerID) != after.Fingerprint(testLedgerID) || before.Fingerprint(testLedgerID) == before.Fingerprint("01OTHER") {
		t.Fatal("the fingerprint must depend only on the ledger and the stream")
	}
}
