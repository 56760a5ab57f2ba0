package eventlog

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// fakeArchive is an [Archive] that serves entries from memory.
type fakeArchive struct{ log []events.Stored }

func (a *fakeArchive) Bodies(_ events.Archived, from uint64, _ int) ([][]byte, error) {
	return [][]byte{a.log[from-1].Body}, nil
}

// newArchivedLog returns a log of n entries in which every tenth entry is an `archived` event. The
// event at sequence number s covers the entries up to s-3.
func newArchivedLog(n int) []events.Stored {
	log := newTestEntries(1, "w", 0)
	for first := uint64(1); len(log) < n; {
		e := newTestEntry(&log[len(log)-1], "w", 0)
		if last := e.Seq - 3; e.Seq%10 == 0 {
			e.Events[0].Type, e.Events[0].Data = events.TypeArchived, events.Archived{First: first, Last: last, LastSHA256: log[last-1].SHA256}
			e, first = events.Seal(e.Entry), last+1
		}
		log = append(log, e)
	}
	return log
}

// Reads that span both the archive and the stream succeed during concurrent purges, and never
// report the log as damaged (invariant L7).
func TestReadsSucceedDuringPurges(t *testing.T) {
	test := func(t *testing.T, url string, replicas int) {
		log, ctx := newArchivedLog(80), testContext(t)
		cfg := Config{Purgeable: true, Archive: &fakeArchive{log}, Replicas: replicas}
		var writer *Stream
		await(t, "the stream is created", func() bool {
			var err error
			if writer, err = Create(ctx, connect(t, url), cfg); errors.Is(err, ErrExists) {
				writer, err = Attach(ctx, connect(t, url), cfg)
			}
			return err == nil
		})
		reader, err := Attach(ctx, connect(t, url), cfg)
		if err != nil {
			t.Fatal(err)
		}
		var reading sync.WaitGroup
		done := make(chan struct{})
		reading.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-done:
					return
				default:
				}
				_, err := readAll(ctx, reader, n%5)
				found, _ := reader.CheckReplicas(ctx, ReplicaCheck{Contents: true})
				for _, r := range found {
					if r.Damage != "" {
						err = fmt.Errorf("%s %s", r.Server, r.Damage)
					}
				}
				if err = errors.Join(err, reader.Check(ctx)); err != nil {
					t.Error(err)
					return
				}
			}
		})
		defer func() { close(done); reading.Wait() }()
		for end := 10; end <= len(log); end += 10 {
			appendAll(t, writer, log[end-10:end])
			if writer.Purge(ctx, uint64(end-2)) == nil {
				t.Fatal("an entry that is not archived was purged")
			}
			if err := writer.Purge(ctx, uint64(end-3)); err != nil {
				t.Fatal(err)
			}
		}
		wantEntries(t, mustReadAll(t, reader), log)
	}
	t.Run("one server", func(t *testing.T) { test(t, startServer(t, t.TempDir()).ClientURL(), 1) })
	t.Run("cluster", func(t *testing.T) { tiertest.Soak(t); test(t, startCluster(t).URLs(), 3) })
}

// alteredArchive is an archive in which every segment after the first has been replaced.
type alteredArchive struct{ fakeArchive }

func (a *alteredArchive) Bodies(newest events.Archived, from uint64, limit int) ([][]byte, error) {
	if newest.First > 1 {
		return nil, errors.New("the manifest was altered")
	}
	return a.fakeArchive.Bodies(newest, from, limit)
}

func TestAlteredSegmentIsNotNeededWhileTheStreamHasItsEntries(t *testing.T) {
	url, log, ctx := startServer(t, t.TempDir()).ClientURL(), newArchivedLog(22), testContext(t)
	cfg := Config{Purgeable: true, Archive: &alteredArchive{fakeArchive{log}}}
	writer := createLog(t, url, cfg)
	appendAll(t, writer, log)
	for _, c := range []struct {
		purged uint64
		want   error
	}{{7, nil}, {17, ErrArchive}} {
		if err := writer.Purge(ctx, c.purged); err != nil {
			t.Fatal(err)
		}
		reader, err := Attach(ctx, connect(t, url), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := readAll(ctx, reader, 0); !errors.Is(err, c.want) {
			t.Errorf("error with %d entries purged = %v, want %v", c.purged, err, c.want)
		}
	}
}

// A writer that was paused can still determine the outcome of an append whose sequence number has
// since been archived. If entries are purged without having been archived, the log is reported as
// damaged.
func TestPurgedEntriesMustBeArchived(t *testing.T) {
	url, log, ctx := startServer(t, t.TempDir()).ClientURL(), newArchivedLog(12), testContext(t)
	cfg := Config{Purgeable: true, Archive: &fakeArchive{log}}
	writer := createLog(t, url, cfg)
	paused, err := Attach(ctx, connect(t, url), cfg)
	if err != nil {
		t.Fatal(err)
	}
	appendAll(t, writer, log)
	if err := writer.Purge(ctx, 7); err != nil {
		t.Fatal(err)
	}
	wantError(t, paused.Append(ctx, newTestEntry(nil, "paused", 0)), ErrConflict)
	wantError(t, paused.Append(ctx, newTestEntry(&log[3], "paused", 0)), ErrConflict)
	appendAll(t, paused, log[4:5])

	without, err := Attach(ctx, connect(t, url), Config{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := without.Read(ctx, 7, 1); !errors.Is(err, ErrArchive) || errors.Is(err, ErrUntrusted) {
		t.Error(err)
	}
	if e, err := Seen(ctx, without, 8); err != nil || e.SHA256 != log[7].SHA256 {
		t.Error(err)
	}

	if err := writer.stream.Purge(ctx, jetstream.WithPurgeSequence(9)); err != nil {
		t.Fatal(err)
	}
	wantDistrust(t, writer.Check(ctx), 8)
	_, err = readAll(ctx, paused, 1)
	wantDistrust(t, err, 8)
	_, err = Attach(ctx, connect(t, url), cfg)
	wantDistrust(t, err, 8)
	salvaged, err := Salvage(ctx, connect(t, url), cfg)
	if err != nil {
		t.Fatal(err)
	}
	rest, err := salvaged.Read(ctx, 9, 0)
	if err != nil {
		t.Fatal(err)
	}
	wantEntries(t, rest, log[8:])
}
