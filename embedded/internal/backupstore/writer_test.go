package backupstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/embedded/internal/queuediff"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const (
	testLedger events.LedgerID = "01JZ8M6B7C8D9E0F1G2H3J4K5M"
	epoch      events.Instant  = 1_800_000_000e9
	gapTime                    = epoch + 5000
)

// A model is a [Source] in memory. Its entries have only a header and some text.
type model struct {
	id         events.LedgerID
	log        [][]byte
	payloads   []archive.Message
	queue      []archive.Message
	unfinished map[string]bool
	seq        uint64

	created  events.Instant      // of the payload stream
	retained map[string]bool     // the subjects of finished effects that have not expired
	shredded map[string][]string // by the text of an entry

	reads       atomic.Int64 // of payloads
	lostArchive uint64       // the last archived entry, while the archive cannot be read
}

func (m *model) clone() *model {
	return &model{id: m.id, log: slices.Clone(m.log), payloads: slices.Clone(m.payloads), queue: slices.Clone(m.queue),
		unfinished: maps.Clone(m.unfinished), seq: m.seq, created: m.created}
}

// grow adds an entry and a payload, and replaces the queue.
func (m *model) grow(text string) {
	prev := events.ZeroDigest
	if len(m.log) > 0 {
		prev = events.DigestBytes(m.log[len(m.log)-1])
	}
	m.seq++
	m.log = append(m.log, fmt.Appendf(nil, `{"events":[%q],"ledger_id":%q,"prev":%q,"seq":%d,"time":%q}`, text, m.id, prev, len(m.log)+1, epoch+events.Instant(len(m.log))))
	m.payloads = append(m.payloads, archive.Message{Seq: m.seq, Time: epoch + events.Instant(len(m.log)), Subject: fmt.Sprintf("payload.%d.", len(m.log)), Data: []byte("sealed")})
	m.queue = []archive.Message{{Seq: m.seq, Subject: fmt.Sprint("request.", len(m.log))}}
}

func (m *model) Last(context.Context) (uint64, error) { return uint64(len(m.log)), nil }
func (m *model) FirstUnarchived() uint64              { return m.lostArchive + 1 }
func (m *model) Bodies(_ context.Context, from uint64) ([][]byte, error) {
	if from <= m.lostArchive {
		return nil, eventlog.ErrArchive
	}
	return m.log[from-1 : min(int(from)+2, len(m.log))], nil
}

func (m *model) Digest(_ context.Context, seq uint64) (events.Digest, error) {
	if seq <= m.lostArchive {
		return "", eventlog.ErrArchive
	}
	if seq > uint64(len(m.log)) {
		return "", nil
	}
	return events.DigestBytes(m.log[seq-1]), nil
}

func (m *model) Queue(context.Context, queuediff.Cursor) (QueueChange, error) {
	return QueueChange{Change: queuediff.Change{IsWhole: true, Added: m.queue}}, nil
}

func (m *model) Shredded(entry []byte) []string {
	for text, subjects := range m.shredded {
		if bytes.Contains(entry, []byte(text)) {
			return subjects
		}
	}
	return nil
}

func (m *model) Needs(context.Context, []archive.Message, uint64) (map[string]Need, error) {
	needs := map[string]Need{}
	for subject := range m.retained {
		needs[subject] = Retained
	}
	for subject := range m.unfinished {
		needs[subject] = Required
	}
	return needs, nil
}

func (m *model) PayloadState(context.Context) (*StreamState, error) {
	s := &StreamState{Created: m.created, Since: m.created, Count: uint64(len(m.payloads)), First: m.seq + 1, Last: m.seq}
	if len(m.payloads) > 0 {
		s.First = m.payloads[0].Seq
	}
	s.Deleted = s.Last + 1 - s.First - s.Count
	return s, nil
}

func (m *model) findPayload(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(m.payloads, seq, func(p archive.Message, seq uint64) int { return cmp.Compare(p.Seq, seq) })
}

func (m *model) NextPayload(_ context.Context, seq uint64) (*archive.Message, error) {
	m.reads.Add(1)
	if i, _ := m.findPayload(seq); i < len(m.payloads) {
		return new(m.payloads[i]), nil
	}
	return nil, nil
}

func (m *model) FindPayload(_ context.Context, subject string) (*archive.Message, error) {
	m.reads.Add(1)
	if i := slices.IndexFunc(m.payloads, func(p archive.Message) bool { return p.Subject == subject }); i >= 0 {
		return new(m.payloads[i]), nil
	}
	return nil, nil
}

func (m *model) DeletedPayloads(ctx context.Context) (deleted []uint64, _ error) {
	s, _ := m.PayloadState(ctx)
	for seq := s.First; seq <= s.Last; seq++ {
		if _, found := m.findPayload(seq); !found {
			deleted = append(deleted, seq)
		}
	}
	return deleted, nil
}

// Write is an update with its upkeep.
func (w *Writer) Write(ctx context.Context, generation events.Instant) error {
	if err := w.Append(ctx, generation); err != nil {
		return err
	}
	return w.Upkeep(ctx)
}

func subjectsOf(messages []archive.Message) map[string]bool {
	subjects := map[string]bool{}
	for _, m := range messages {
		subjects[m.Subject] = true
	}
	return subjects
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newWriter(t *testing.T, b *s3test.Bucket, m *model) *Writer {
	t.Helper()
	w, err := NewWriter(b.URL, m.id, m, slog.New(slog.DiscardHandler))
	check(t, err)
	w.maxSmallObjects = 4
	return w
}

// newBackup returns a backup that was written once after each of the given number of entries.
func newBackup(t *testing.T, entries int) (*s3test.Bucket, *model, *Writer) {
	t.Helper()
	b, m := s3test.New(t), &model{id: testLedger}
	w := newWriter(t, b, m)
	for range entries {
		m.grow("first")
		check(t, w.Write(t.Context(), 0))
	}
	return b, m, w
}

func readBack(ctx context.Context, location string) (*model, error) {
	s, err := Open(location)
	if err != nil {
		return nil, err
	}
	log, err := s.LogAfter(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	m := &model{}
	for {
		body, err := log.Body()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		m.log = append(m.log, body)
	}
	return m, errors.Join(s.CheckComplete(ctx), s.Payloads(ctx, func(p archive.Message) error { m.payloads = append(m.payloads, p); return nil }),
		s.Requests(ctx, func(r archive.Message) error { m.queue = append(m.queue, r); return nil }))
}

func wantBackup(t *testing.T, b *s3test.Bucket, want *model) {
	t.Helper()
	got, err := readBack(t.Context(), b.URL)
	check(t, err)
	if !slices.EqualFunc(got.log, want.log, bytes.Equal) {
		t.Fatalf("the backup has the entries\n%s\nwant\n%s", got.log, want.log)
	}
	if got, want := subjectsOf(append(got.payloads, got.queue...)), subjectsOf(slices.Concat(want.payloads, want.queue)); !maps.Equal(got, want) {
		t.Fatalf("the backup has the payloads and requests %v, want %v", got, want)
	}
}

// One update appends, shreds and compacts. It is interrupted at each of its requests in turn.
func TestInterruptedUpdateLosesNothing(t *testing.T) {
	t.Parallel()
	for i, c := range []struct {
		name       string
		fault      s3test.Fault
		kill       bool
		generation events.Instant
	}{
		{"killed before a request", s3test.Fail, true, 0},
		{"killed after a request", s3test.LoseResponse, true, 0},
		{"killed in a new generation", s3test.LoseResponse, true, gapTime},
		{"store fails", s3test.Fail, false, 0},
		{"store is full", s3test.Full, false, 0},
		{"responses to writes are lost", s3test.LoseResponse, false, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			deletes := map[string]bool{}
			stride := tiertest.Pick(7, 1, 1)
			for step := 1 + i%stride; ; step += stride {
				b, m, w := newBackup(t, 3)
				before := m.clone()
				m.grow("second")
				m.grow("second")
				if c.generation != 0 { // the generation needs several objects
					m.grow(strings.Repeat("x", frameBytes))
					m.grow("third")
					w.fullBytes = 1
				}
				m.payloads = m.payloads[1:]
				ctx, kill := context.WithCancel(t.Context())
				requests := 0
				b.Inject(func(method, name string) s3test.Fault {
					requests++
					if method == http.MethodDelete {
						deletes[name[:strings.Index(name, "/")]] = true
					}
					switch {
					case requests < step, !c.kill && c.fault != s3test.Fail && method != http.MethodPut:
						return s3test.None
					case c.kill:
						kill()
					}
					return c.fault
				})
				err := w.Write(ctx, c.generation)
				kill()
				b.Inject(nil)
				if !c.kill && c.fault == s3test.LoseResponse && err != nil {
					t.Fatalf("request %d: the update failed although its writes took effect: %v", step, err)
				}
				if err != nil && (!errors.Is(err, ErrUnreachable) || c.fault == s3test.Full && !strings.Contains(err.Error(), "store is full")) {
					t.Fatalf("request %d: error = %v, want one that names the store's failure", step, err)
				}
				got, failed := readBack(t.Context(), b.URL)
				check(t, failed)
				if len(got.log) != len(before.log) && len(got.log) != len(m.log) {
					t.Fatalf("request %d: the backup has %d entries, want %d or %d", step, len(got.log), len(before.log), len(m.log))
				}
				for _, p := range m.payloads[:len(got.log)-1] {
					if !subjectsOf(got.payloads)[p.Subject] {
						t.Fatalf("request %d: the backup has %d entries, but not %s", step, len(got.log), p.Subject)
					}
				}
				if len(got.queue) != 1 || got.queue[0].Seq > uint64(len(got.log)) {
					t.Fatalf("request %d: the queue is %v, want one that is not newer than entry %d", step, got.queue, len(got.log))
				}
				if c.kill {
					w = newWriter(t, b, m)
				}
				check(t, w.Write(t.Context(), c.generation))
				wantBackup(t, b, m)
				if requests < step {
					break
				}
			}
			if c.generation == 0 && len(deletes) != 4 {
				t.Errorf("the update deleted objects of %v, want the log, the payloads, the requests and the index", deletes)
			}
		})
	}
}

func TestShreddedPayloadLeavesTheCurrentGeneration(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 6)
	older := b.Objects("")
	m.grow("gap")
	check(t, w.Write(t.Context(), gapTime))
	shredded, lost := m.payloads[1], m.payloads[2]
	m.payloads, m.unfinished = slices.Delete(m.payloads, 1, 3), map[string]bool{lost.Subject: true}
	check(t, newWriter(t, b, m).Write(t.Context(), gapTime))
	for name, body := range b.Objects(payloadPrefixOf(gapTime)) {
		if bytes.Contains(body, []byte(shredded.Subject)) {
			t.Errorf("%s still contains the shredded payload", name)
		}
	}
	m.payloads = append(m.payloads, lost)
	wantBackup(t, b, m)
	now := b.Objects("")
	for name, body := range older {
		if !bytes.Equal(now[name], body) {
			t.Errorf("%s of the older generation has changed", name)
		}
	}
}

func TestPayloadsOfARenumberedStreamAreCopied(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 5)
	m.payloads, m.seq = m.payloads[4:], 1
	m.payloads[0].Seq = 1
	m.grow("restored")
	check(t, w.Write(t.Context(), 0))
	wantBackup(t, b, m)
}

func TestSecondWriterIsFound(t *testing.T) {
	t.Parallel()
	wantForeign := func(t *testing.T, err error, seq uint64) {
		t.Helper()
		if foreign := (*ForeignEntryError)(nil); !errors.As(err, &foreign) || foreign.End.Seq != seq {
			t.Fatalf("error = %v, want a foreign entry %d", err, seq)
		}
	}
	for _, ahead := range []int{1, 2, 3} {
		t.Run(fmt.Sprintf("its %d entries arrive during a write of 2", ahead), func(t *testing.T) {
			b, m, w := newBackup(t, 2)
			other, elsewhere := m.clone(), s3test.New(t)
			check(t, newWriter(t, elsewhere, other).Write(t.Context(), 0))
			common := elsewhere.Objects(logPrefix)
			for range ahead {
				other.grow("copy")
			}
			check(t, newWriter(t, elsewhere, other).Write(t.Context(), 0))
			m.grow("original")
			m.grow("original")
			w.source = beforeBodies{m, func() {
				for name, body := range elsewhere.Objects(logPrefix) {
					if common[name] == nil {
						b.Set(name, body)
					}
				}
			}}
			wantForeign(t, w.Write(t.Context(), 0), uint64(2+ahead))
			wantForeign(t, newWriter(t, b, other).Write(t.Context(), 0), 4)
			if _, err := readBack(t.Context(), b.URL); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "two copies") {
				t.Errorf("reading: error = %v, want one that names the two copies", err)
			}
		})
	}
	b, m, w := newBackup(t, 3)
	next := m.clone()
	next.grow("failover")
	check(t, newWriter(t, b, next).Write(t.Context(), 0))
	before := b.Objects("")
	wantForeign(t, w.Write(t.Context(), 0), 4) // as after a rollback
	stranger := &model{id: "01JZ8M6B7C8D9E0F1G2H3J4K5N"}
	stranger.grow("stranger")
	if err := newWriter(t, b, stranger).Write(t.Context(), gapTime); err == nil || !strings.Contains(err.Error(), "different ledger") {
		t.Errorf("another ledger: error = %v, want one that names a different ledger", err)
	}
	if !maps.EqualFunc(before, b.Objects(""), bytes.Equal) {
		t.Error("a refused update changed the backup")
	}
	m.log, m.payloads, m.queue, m.seq = slices.Clone(next.log), slices.Clone(next.payloads), next.queue, next.seq // a later leader of the same log is not foreign
	check(t, w.Write(t.Context(), 0))
	next.grow("gap")
	check(t, newWriter(t, b, next).Write(t.Context(), gapTime))
	wantForeign(t, w.Write(t.Context(), 0), 5)
}

type beforeBodies struct {
	*model
	hook func()
}

func (s beforeBodies) Bodies(ctx context.Context, from uint64) ([][]byte, error) {
	s.hook()
	return s.model.Bodies(ctx, from)
}

func TestDamagedObjectIsNamedAndRepaired(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"log/", "payloads/", "requests/", indexPrefix} {
		for kind, damage := range map[string]func([]byte) []byte{
			"flipped":   func(body []byte) []byte { body[len(body)/2] ^= 1; return body },
			"truncated": func(body []byte) []byte { return body[:len(body)-5] },
			"emptied":   func([]byte) []byte { return []byte{} },
			"deleted":   func([]byte) []byte { return nil },
		} {
			b, m, w := newBackup(t, 3)
			all := b.Objects(prefix)
			name := slices.Sorted(maps.Keys(all))[len(all)/2]
			b.Set(name, damage(all[name]))
			_, err := readBack(t.Context(), b.URL)
			switch {
			case kind == "deleted" && prefix == indexPrefix: // a restore does not need it
			case kind == "deleted" && (!errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "is missing")),
				kind != "deleted" && (!errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name+" was altered")):
				t.Errorf("%s was %s: error = %v, want one that names the damage", name, kind, err)
			}
			check(t, w.Write(t.Context(), 0))
			wantBackup(t, b, m)
		}
	}
}

func TestLossOfTheNewestObjectsIsFound(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 3)
	for _, c := range []struct {
		generation events.Instant
		want       string
	}{{0, "entries 3 to 3 are missing"}, {gapTime, "the log objects of the newest generation"}} {
		check(t, w.Write(t.Context(), c.generation))
		b.Set(slices.Min(slices.Collect(maps.Keys(b.Objects(logPrefix)))), nil)
		if _, err := readBack(t.Context(), b.URL); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("error = %v, want %q", err, c.want)
		}
		check(t, w.Write(t.Context(), c.generation))
		wantBackup(t, b, m)
	}
}

func TestReaderFollowsACompaction(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 3)
	log, err := w.store.LogAfter(t.Context(), 0)
	check(t, err)
	defer log.Close()
	for i, want := range slices.Clone(m.log) {
		if got, err := log.Body(); !bytes.Equal(got, want) {
			t.Fatalf("entry %d = %s, %v, want %s", i+1, got, err, want)
		}
		m.grow("later")
		check(t, w.Write(t.Context(), 0))
		if n := len(b.Objects(logPrefix)); i == 0 && n != 1 {
			t.Fatalf("%d log objects, want 1 after the compaction", n)
		}
	}
}

func TestAMonthLeavesFewObjects(t *testing.T) {
	t.Parallel()
	w := newWriter(t, s3test.New(t), &model{})
	w.maxSmallObjects = 32
	for name, sizeAt := range map[string]func(minute int) int64{
		"quiet":         func(int) int64 { return 600 },
		"steady":        func(int) int64 { return 200 << 10 },
		"hourly bursts": func(minute int) int64 { return 600 + int64(max(0, 1-minute%60))*(5<<20) },
	} {
		var sizes []int64
		var total, rewritten int64
		for minute := range 31 * 24 * 60 {
			sizes, total = append(sizes, sizeAt(minute)), total+sizeAt(minute)
			for from := max(0, len(sizes)-80); ; { // the older objects are final
				begin, end := w.nextMerge(sizes[from:])
				if begin == end {
					break
				}
				var merged int64
				for _, size := range sizes[from+begin : from+end] {
					merged += size
				}
				sizes, rewritten = slices.Replace(sizes, from+begin, from+end, merged), rewritten+merged
			}
		}
		if len(sizes) > 3000 || rewritten > 8*total {
			t.Errorf("%s: %d objects, and each byte was rewritten %d times; want at most 3000 and 8", name, len(sizes), rewritten/total)
		}
	}
}

func TestEndOfObjectsNeedsOneRequest(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 0)
	if _, err := w.store.End(t.Context()); !errors.Is(err, ErrAbsent) {
		t.Errorf("empty prefix: error = %v, want %v", err, ErrAbsent)
	}
	w.fullBytes = 1
	for range 40 {
		m.grow("first")
		check(t, w.Write(t.Context(), 0))
	}
	m.log = m.log[:5]
	m.grow("gap")
	check(t, w.Write(t.Context(), gapTime))
	before := b.Requests()
	got, err := w.store.End(t.Context())
	check(t, err)
	want := End{LedgerID: testLedger, Seq: 6, SHA256: events.DigestBytes(m.log[5]), Time: epoch + 5, Generation: gapTime, Written: got.Written}
	if n := b.Requests() - before; got != want || got.Written.IsZero() || n != 1 {
		t.Errorf("end = %+v after %d requests, want %+v after 1", got, n, want)
	}
	missing, err := Open("s3://missing/ledger")
	check(t, err)
	if _, err := missing.Keyring(t.Context()); !errors.Is(err, ErrUnreachable) || errors.Is(err, ErrAbsent) {
		t.Errorf("missing bucket: error = %v, want only %v", err, ErrUnreachable)
	}
}

func TestEndOfDirectory(t *testing.T) {
	t.Parallel()
	m := &model{id: testLedger}
	m.grow("first")
	m.grow(strings.Repeat("x", 200<<10))
	first, both := string(m.log[0])+"\n", string(bytes.Join(m.log, []byte("\n")))+"\n"
	for name, c := range map[string]struct {
		text string
		seq  uint64
		err  error
	}{
		"one entry":        {first, 1, nil},
		"large entry":      {both, 2, nil},
		"incomplete entry": {both[:len(both)-9], 1, nil},
		"no whole entry":   {first[:9], 0, ErrAbsent},
		"empty":            {"", 0, ErrAbsent},
		"other text":       {both + "text\n", 2, ErrDamaged},
		"only other text":  {"text\n", 0, ErrDamaged},
	} {
		dir := t.TempDir()
		check(t, os.WriteFile(filepath.Join(dir, LogFile), []byte(c.text), 0o600))
		got, err := directory(dir).End(t.Context())
		if c.err == nil {
			if read, err := readBack(t.Context(), dir); err != nil || uint64(len(read.log)) != c.seq {
				t.Errorf("%s: reading the log: %v, want %d entries", name, err, c.seq)
			}
		}
		if want, _ := m.Digest(t.Context(), max(c.seq, 1)); got.Seq != c.seq || !errors.Is(err, c.err) || err == nil && got.SHA256 != want {
			t.Errorf("%s: end = %+v, %v, want entry %d, %v", name, got, err, c.seq, c.err)
		}
	}
}

func TestDigestFindsEachEntry(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 5)
	for _, size := range []int{100 << 10, 1, 9000, 1} {
		m.grow(strings.Repeat("x", size))
	}
	check(t, w.Write(t.Context(), 0))
	dir, lines := t.TempDir(), slices.Insert(slices.Clone(m.log), 3, []byte("other text"))
	check(t, os.WriteFile(filepath.Join(dir, LogFile), append(bytes.Join(lines, []byte("\n")), "\nincomplete"...), 0o600))
	for _, location := range []string{dir, b.URL} {
		store, err := Open(location)
		check(t, err)
		for seq := uint64(1); seq <= uint64(len(m.log))+1; seq++ {
			want, _ := m.Digest(t.Context(), seq)
			if got, err := store.Digest(t.Context(), seq); got != want || err != nil {
				t.Errorf("digest of entry %d in %s = %q, %v, want %q", seq, location, got, err, want)
			}
		}
	}
}

// Invariant B9.
func TestLifecycleRuleDoesNotStopBackup(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, c := range map[string]struct {
		harm func(b *s3test.Bucket, oldest string)
		want []string
	}{
		"only the archive": {func(*s3test.Bucket, string) {}, nil},
		"expired":          {func(b *s3test.Bucket, oldest string) { b.Set(oldest, nil) }, []string{"entries 1 to 1 " + string(lossMissing)}},
		"all expired":      {func(b *s3test.Bucket, _ string) { b.Clear() }, []string{"entries 1 to 2 " + string(lossMissing)}},
		"damaged":          {func(b *s3test.Bucket, oldest string) { b.Set(oldest, []byte("x")) }, []string{"entries 1 to 1 " + string(lossDamaged)}},
		"cold": {func(b *s3test.Bucket, oldest string) {
			cold := b.Objects("payloads/")
			cold[oldest] = nil
			b.Inject(func(method, name string) s3test.Fault {
				if _, isCold := cold[name]; isCold && method == http.MethodGet {
					return s3test.Cold
				}
				delete(cold, name)
				return s3test.None
			})
		}, []string{"entries 1 to 1 " + string(lossCold)}},
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", restarts), func(t *testing.T) {
				b, m, w := newBackup(t, 3)
				m.lostArchive = 2
				c.harm(b, slices.Max(slices.Collect(maps.Keys(b.Objects(logPrefix)))))
				if restarts {
					w = newWriter(t, b, m)
				}
				var failure error
				for range 8 {
					m.grow("later")
					failure = w.Write(t.Context(), 0) // a merge may be the first to meet a cold object
					if end, err := w.store.End(t.Context()); end.Seq != m.seq {
						t.Fatalf("the backup ends at entry %d (%v, %v), want %d", end.Seq, err, failure, m.seq)
					}
				}
				check(t, failure)
				if got := w.Unrestorable(); !slices.Equal(got, c.want) {
					t.Errorf("unrestorable = %q, want %q", got, c.want)
				}
				m.lostArchive = 0
				b.Inject(nil)
				check(t, w.Write(t.Context(), 0))
				if got := w.Unrestorable(); got != nil {
					t.Errorf("unrestorable = %q, want nothing once the objects are back", got)
				}
				wantBackup(t, b, m)
			})
		}
	}
}

// See invariant B10.
func TestRefusedDeletionsDoNotFailOrGrowTheBackup(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 1)
	b.Inject(func(method, _ string) s3test.Fault {
		if method == http.MethodDelete {
			return s3test.Denied
		}
		return s3test.None
	})
	for range 9 {
		m.grow("locked")
		check(t, w.Write(t.Context(), 0))
	}
	wantBackup(t, b, m)
	check(t, w.store.WriteKeyring(t.Context(), []byte("{}"), []string{"older.json"}))
	m.payloads = m.payloads[1:]
	for _, w = range []*Writer{w, newWriter(t, b, m)} {
		check(t, w.Write(t.Context(), 0))
		before := len(b.Objects(""))
		check(t, w.Write(t.Context(), 0))
		if after := len(b.Objects("")); after != before || w.Undeleted() == nil {
			t.Errorf("an idle update left %d objects and the refusal %v, want %d and a refusal", after, w.Undeleted(), before)
		}
	}

	b.Inject(nil)
	check(t, w.Write(t.Context(), 0))
	check(t, w.Undeleted())
	wantBackup(t, b, m)
	for prefix, most := range map[string]int{"index/": 1, "requests/": 1, "log/": 3, "payloads/": 3} {
		if got := len(b.Objects(prefix)); got > most {
			t.Errorf("after the lock, %s has %d objects, want at most %d", prefix, got, most)
		}
	}
}

type stoppedQueue struct{ *model }

func (stoppedQueue) Queue(context.Context, queuediff.Cursor) (QueueChange, error) {
	return QueueChange{}, io.ErrClosedPipe
}

// Invariant B11.
func TestLogIsWrittenWhileQueueIsUnreadable(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 2)
	update := func(source Source, asOf uint64) {
		t.Helper()
		m.grow("first")
		w.source = source
		check(t, w.Write(t.Context(), 0))
		q, err := ReadQueue(t.Context(), w.store)
		check(t, err)
		if q.End.Seq != uint64(len(m.log)) || q.AsOf != asOf || len(q.Requests) != 1 || q.Requests[0].Seq != asOf {
			t.Fatalf("queue = %+v, want the one as of entry %d, and a log of %d entries", q, asOf, len(m.log))
		}
	}
	update(stoppedQueue{m}, 2)
	update(stoppedQueue{m}, 2)
	w = newWriter(t, b, m)
	update(stoppedQueue{m}, 2)
	update(m, 6)
}

func (m *model) IsShredded(_ context.Context, payload archive.Message, _ uint64) (bool, error) {
	return !slices.ContainsFunc(m.payloads, func(p archive.Message) bool { return p.Subject == payload.Subject }), nil
}

func (m *model) PayloadKey() (*sealed.Key, error) { return nil, nil }

// encryptingQueue is a ledger whose copy of the queue has to be encrypted.
type encryptingQueue struct {
	*model
	key *sealed.Key
}

func (q encryptingQueue) Queue(ctx context.Context, since queuediff.Cursor) (QueueChange, error) {
	c, err := q.model.Queue(ctx, since)
	c.Key = q.key
	return c, err
}

// An object in cold storage is not lost, because its owner can bring it back.
func TestOlderQueueInColdStorageIsNotReplaced(t *testing.T) {
	b, m, w := newBackup(t, 3)
	pair, err := nkeys.CreateCurveKeys()
	check(t, err)
	seed, err := pair.Seed()
	check(t, err)
	key, err := sealed.ParseKey(seed)
	check(t, err)
	want := b.Objects(requestPrefixOf(0))
	b.Inject(func(method, name string) s3test.Fault {
		if method == http.MethodGet && want[name] != nil {
			return s3test.Cold
		}
		return s3test.None
	})
	m.grow("first")
	w.source = encryptingQueue{m, key}
	if err := w.Write(t.Context(), epoch); !errors.Is(err, objectstore.ErrColdStorage) {
		t.Errorf("error = %v, want one about cold storage", err)
	}
	if got := b.Objects(requestPrefixOf(0)); len(want) == 0 || !maps.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("the older queue is %q, want %q", got, want)
	}
}

// Each note costs a download of all the payloads of the older generations.
func TestMergeDoesNotNoteAShredAgain(t *testing.T) {
	b, m, w := newBackup(t, 1)
	check(t, w.Write(t.Context(), epoch))
	var notes atomic.Int64
	b.Inject(func(method, name string) s3test.Fault {
		if method == http.MethodPut && strings.HasPrefix(name, ShredNotes) {
			notes.Add(1)
		}
		return s3test.None
	})
	m.shredded = map[string][]string{"text 0.": {"shredded"}}
	for i := range 20 {
		m.grow(fmt.Sprint("text ", i, "."))
		check(t, w.Write(t.Context(), epoch))
	}
	if got := notes.Load(); got != 1 {
		t.Errorf("%d notes were written, want 1", got)
	}
}
