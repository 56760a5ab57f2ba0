package backupstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/s3test"
)

// newRestoredLedger returns a backup with an object for each entry, and its log after a gap.
func newRestoredLedger(t *testing.T, entries int) (*s3test.Bucket, *model) {
	t.Helper()
	b, m := s3test.New(t), &model{id: testLedger}
	w := newWriter(t, b, m)
	for range entries {
		m.grow("first")
		check(t, w.Append(t.Context(), 0))
	}
	m.grow("gap")
	return b, m
}

// objectOf returns the name of the generation's object that ends with an entry.
func objectOf(t *testing.T, b *s3test.Bucket, generation events.Instant, seq uint64) string {
	t.Helper()
	all, err := newWriter(t, b, &model{}).store.listLog(t.Context(), generation, 0)
	check(t, err)
	i := slices.IndexFunc(all, func(o logObject) bool { return o.Seq == seq })
	if i < 0 {
		t.Fatalf("generation %d has no object that ends with entry %d, want one", generation, seq)
	}
	return all[i].name()
}

// recordCopies returns the sources of the copies from now on, all of which get the given fault.
func recordCopies(b *s3test.Bucket, fault s3test.Fault) *[]string {
	var sources []string
	b.InjectIntoCopies(func(source string) s3test.Fault { sources = append(sources, source); return fault })
	return &sources
}

// Invariant B15. The archive is unreadable, so any use of it would fail the update.
func TestNewGenerationIsCopiedWithoutTheArchive(t *testing.T) {
	t.Parallel()
	b, m := newRestoredLedger(t, 9)
	older, copies := b.Objects(""), recordCopies(b, s3test.None)
	var written []string
	b.Inject(func(method, name string) s3test.Fault {
		if method == http.MethodPut && strings.HasPrefix(name, logPrefix) {
			written = append(written, name)
		}
		return s3test.None
	})
	m.lostArchive = 7
	check(t, newWriter(t, b, m).Append(t.Context(), gapTime))
	wantBackup(t, b, m)
	if want := slices.Sorted(maps.Keys(b.Objects(logPrefixOf(0)))); !slices.Equal(slices.Sorted(slices.Values(*copies)), want) {
		t.Errorf("copied %q, want only %q", *copies, want)
	}
	if i := slices.IndexFunc(written, func(name string) bool { return !strings.Contains(name, ".partial") }); i != 9 || len(written) != 10 {
		t.Errorf("wrote %q, want 9 partial objects and then the completing one", written)
	}
	now := b.Objects("")
	for name, body := range older {
		if !bytes.Equal(now[name], body) {
			t.Errorf("%s of the older generation has changed", name)
		}
	}
}

func TestLinkIsReadFromTheStartOfALargeObject(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 1)
	for range 3 * firstEntryBytes / 1024 {
		var text strings.Builder // it is hardly compressible
		for i := range 32 {
			text.WriteString(string(events.DigestBytes(fmt.Append(nil, m.seq, i))))
		}
		m.grow(text.String())
	}
	check(t, w.Append(t.Context(), 0))
	all, err := w.store.listLog(t.Context(), 0, 0)
	check(t, err)
	if size := len(b.Objects(all[0].name())[all[0].name()]); size < 2*firstEntryBytes {
		t.Fatalf("the object has %d bytes, want at least %d", size, 2*firstEntryBytes)
	}
	if got, want := w.readLink(t.Context(), all[0]), events.DigestBytes(m.log[0]); got != want {
		t.Errorf("link = %q, want %q", got, want)
	}
}

func TestFailedCopiesAreUploadedInTheSameUpdate(t *testing.T) {
	t.Parallel()
	const entries = 3 * maxCopyFailures
	for name, fault := range map[string]s3test.Fault{"fails": s3test.Fail, "denied": s3test.Denied, "cold": s3test.Cold,
		"error in a success": s3test.FailCopy, "taken for an upload": s3test.IgnoreSource, "lost": s3test.LoseWrite,
		"response is lost": s3test.LoseResponse} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, m := newRestoredLedger(t, entries)
			one := objectOf(t, b, 0, 5)
			b.InjectIntoCopies(func(source string) s3test.Fault {
				if source == one {
					return fault
				}
				return s3test.None
			})
			check(t, newWriter(t, b, m).Append(t.Context(), gapTime))
			wantBackup(t, b, m)

			m.grow("another gap")
			copies := recordCopies(b, fault)
			check(t, newWriter(t, b, m).Append(t.Context(), gapTime+1))
			wantBackup(t, b, m)
			if most := maxCopyFailures + concurrentRequests; fault == s3test.Denied && len(*copies) > most {
				t.Errorf("tried %d copies, want at most %d in a store that refuses them", len(*copies), most)
			}
		})
	}
}

func TestOnlyObjectsOfThisLogAreCopied(t *testing.T) {
	t.Parallel()
	for _, archived := range []uint64{0, 3} {
		b, m := newRestoredLedger(t, 6)
		// Another history has entries 2 and 3 in the middle of the generation, and entry 7 at its end.
		var foreign []string
		for _, fork := range []struct{ shared, last int }{{1, 3}, {6, 7}} {
			other := m.clone()
			other.log = other.log[:fork.shared]
			for len(other.log) < fork.last {
				other.grow("fork")
			}
			o, body, err := newWriter(t, b, other).readEntries(t.Context(), uint64(fork.shared+1), uint64(fork.last), 1<<20, false)
			check(t, err)
			b.Set(o.name(), body)
			foreign = append(foreign, o.name())
		}
		m.grow("later")
		m.lostArchive = archived
		copies := recordCopies(b, s3test.None)
		check(t, newWriter(t, b, m).Append(t.Context(), gapTime))
		wantBackup(t, b, m)
		if len(*copies) != 6 || slices.ContainsFunc(*copies, func(name string) bool { return slices.Contains(foreign, name) }) {
			t.Errorf("with %d archived entries, copied %q, want the 6 objects of this log", archived, *copies)
		}
	}
}

// afterListing calls its hook when the writer has listed the previous generation.
type afterListing struct {
	*model
	hook func()
}

func (s afterListing) FirstUnarchived() uint64 {
	s.hook()
	return s.model.FirstUnarchived()
}

func TestOriginalMergesDuringTheCopyAndThenStops(t *testing.T) {
	t.Parallel()
	b, m := newRestoredLedger(t, 6)
	original := m.clone()
	original.log = original.log[:6]
	original.grow("original")
	merging, w := newWriter(t, b, original), newWriter(t, b, m)
	w.source = afterListing{m, func() { check(t, merging.Write(t.Context(), 0)) }}
	check(t, w.Append(t.Context(), gapTime))
	if n := len(b.Objects(logPrefixOf(0))); n > 3 {
		t.Fatalf("the original has %d log objects, want them merged", n)
	}
	wantBackup(t, b, m)
	if err := merging.Append(t.Context(), 0); !errors.As(err, new(*ForeignEntryError)) {
		t.Errorf("the original's update: error = %v, want a foreign entry", err)
	}
}

func TestInterruptedCopyHidesNothingAndResumes(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]s3test.Fault{"copied": s3test.None, "taken for uploads": s3test.IgnoreSource} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, m := newRestoredLedger(t, 6)
			before, err := readBack(t.Context(), b.URL)
			check(t, err)
			ctx, kill := context.WithCancel(t.Context())
			defer kill()
			copies := 0
			b.InjectIntoCopies(func(string) s3test.Fault {
				copies++
				if copies == 6 {
					kill()
				}
				if copies > 4 {
					return s3test.Denied
				}
				return fault
			})
			if err := newWriter(t, b, m).Append(ctx, gapTime); err == nil {
				t.Fatal("the update succeeded, want it interrupted")
			}
			wantBackup(t, b, before)

			resumed, want := recordCopies(b, s3test.None), 2
			if fault == s3test.IgnoreSource { // an empty object must not outlast its source
				want = 0
				check(t, newWriter(t, b, m).Write(t.Context(), 0))
				b.InjectIntoCopies(nil)
			}
			check(t, newWriter(t, b, m).Append(t.Context(), gapTime))
			wantBackup(t, b, m)
			if len(*resumed) != want {
				t.Errorf("the next update copied %q, want %d objects", *resumed, want)
			}
		})
	}
}

// Invariant B3.
func TestGenerationWithAHoleIsNotCompleted(t *testing.T) {
	t.Parallel()
	b, m := newRestoredLedger(t, 4)
	before, err := readBack(t.Context(), b.URL)
	check(t, err)
	b.Inject(func(method, name string) s3test.Fault {
		if method == http.MethodPut && strings.Contains(name, "_2-2_") {
			return s3test.LoseWrite
		}
		return s3test.None
	})
	w := newWriter(t, b, m)
	if err := w.Append(t.Context(), gapTime); !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), "entry 2") {
		t.Errorf("error = %v, want one that names entry 2", err)
	}
	wantBackup(t, b, before)
	b.Inject(nil)
	check(t, w.Append(t.Context(), gapTime))
	wantBackup(t, b, m)
}

func TestUpkeepRepairsInheritedDamageWithoutWaitingForUpdates(t *testing.T) {
	t.Parallel()
	b, m := newRestoredLedger(t, 6)
	oldest := objectOf(t, b, 0, 1)
	body := b.Objects(oldest)[oldest]
	body[len(body)/2] ^= 1
	b.Set(oldest, body)
	b.Set(objectOf(t, b, 0, 3), []byte{})
	b.Set(objectOf(t, b, 0, 4), nil)
	w := newWriter(t, b, m)
	w.fullBytes = 1 // each upkeep verifies one object
	check(t, w.Write(t.Context(), gapTime))
	if _, err := readBack(t.Context(), b.URL); !errors.Is(err, ErrDamaged) {
		t.Fatalf("error = %v, want the inherited damage", err)
	}
	for range len(m.log) {
		if w.HasUnverifiedCopies() {
			check(t, w.Upkeep(t.Context()))
		}
	}
	wantBackup(t, b, m)
	if w.HasUnverifiedCopies() {
		t.Error("more upkeep is due, want none")
	}
	next := newWriter(t, b, m)
	next.fullBytes = 1
	if check(t, next.Write(t.Context(), gapTime)); next.HasUnverifiedCopies() {
		t.Error("more upkeep is due after a restart, want the usual pace")
	}
}
