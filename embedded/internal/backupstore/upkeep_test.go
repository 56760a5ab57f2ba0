package backupstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// seal adds payloads without entries.
func (m *model) seal(count int) {
	for range count {
		m.seq++
		m.payloads = append(m.payloads, archive.Message{Seq: m.seq, Time: epoch + events.Instant(len(m.log)), Subject: fmt.Sprintf("bulk.%d.", m.seq)})
	}
}

// retainAll makes every payload of the stream belong to a finished effect that has not expired.
func (m *model) retainAll() { m.retained = subjectsOf(m.payloads) }

func storedSubjects(t *testing.T, w *Writer) map[string]bool {
	t.Helper()
	subjects := map[string]bool{}
	check(t, w.store.Payloads(t.Context(), func(m archive.Message) error { subjects[m.Subject] = true; return nil }))
	return subjects
}

// Invariant B13. The stream has more payloads than one pass walks.
func TestUpdateReadsOnlyWhatHasChanged(t *testing.T) {
	t.Parallel()
	for name, deleted := range map[string]uint64{"few deleted": 0, "an old payload precedes many deleted ones": 2 * maxDeletedListed} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, m, w := newBackup(t, 1)
			w.fullBytes = 8 << 10
			m.seq += deleted
			m.seal(maxWalked + 1000)
			check(t, w.Write(t.Context(), 0))
			objectsRead := 0
			b.Inject(func(method, name string) s3test.Fault {
				if method == http.MethodGet && strings.HasPrefix(name, "payloads/") {
					objectsRead++
				}
				return s3test.None
			})
			update := func(what string, write func(context.Context, events.Instant) error) {
				t.Helper()
				m.grow(what)
				m.reads.Store(0)
				objectsRead = 0
				check(t, write(t.Context(), 0))
				if reads := m.reads.Load(); reads > 20 || objectsRead > 8 {
					t.Errorf("%s: the update read %d payloads and %d objects, want at most 20 and 8", what, reads, objectsRead)
				}
			}
			update("growth", w.Write)
			m.payloads = slices.Delete(m.payloads, 1, 6)
			update("expiry", w.Write)
			at := maxWalked + 500
			m.shredded = map[string][]string{"shredding": {m.payloads[at].Subject}}
			m.payloads = slices.Delete(m.payloads, at, at+1)
			update("shredding", w.Write)
			wantBackup(t, b, m)

			w = newWriter(t, b, m)
			w.fullBytes = 8 << 10
			update("restart", w.Append)
			check(t, w.Upkeep(t.Context()))

			// Nothing points to this payload, so a long list of deleted ones takes a second pass.
			m.payloads = slices.Delete(m.payloads, at, at+1)
			for range 1 + min(deleted, 1) {
				check(t, w.Write(t.Context(), 0))
			}
			wantBackup(t, b, m)
		})
	}
}

// Invariant B14.
func TestLostStreamDropsNoNeededPayload(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*model){
		"recreated":             func(m *model) { m.payloads, m.seq, m.created = nil, 0, epoch+7 },
		"emptied":               func(m *model) { m.payloads, m.seq = nil, 0 },
		"rolled back":           func(m *model) { m.payloads, m.seq = m.payloads[:2], 2 },
		"rolled back and grown": func(m *model) { m.payloads, m.seq = m.payloads[:2], 2; m.grow("later"); m.seal(6) },
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", restarts), func(t *testing.T) {
				b, m, w := newBackup(t, 6)
				m.retainAll()
				lose(m)
				if restarts {
					w = newWriter(t, b, m)
				}
				for range 8 {
					m.grow("later")
					check(t, w.Write(t.Context(), 0))
				}
				want := subjectsOf(m.payloads)
				maps.Copy(want, m.retained)
				if got := storedSubjects(t, w); !maps.Equal(got, want) {
					t.Fatalf("the backup has the payloads %v, want %v", got, want)
				}
				m.retained = nil // they expire
				for range 2 * passesPerListing {
					if check(t, w.Write(t.Context(), 0)); len(storedSubjects(t, w)) == len(m.payloads) {
						break
					}
				}
				wantBackup(t, b, m)
			})
		}
	}
}

// A restartedServer has lost payloads while the writer was disconnected.
type restartedServer struct{ *model }

func (s restartedServer) PayloadState(ctx context.Context) (*StreamState, error) {
	state, err := s.model.PayloadState(ctx)
	state.Reconnects++
	return state, err
}

// The log records no erasure before format 7, or while it is unavailable.
func TestUnloggedErasureIsToldFromALoss(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 6)
	m.retainAll()
	m.payloads = slices.Delete(m.payloads, 1, 2)
	check(t, w.Write(t.Context(), 0))
	want := m.clone()
	wantBackup(t, b, want)
	m.payloads, w.source = slices.Delete(m.payloads, 1, 3), restartedServer{m}
	check(t, w.Write(t.Context(), 0))
	wantBackup(t, b, want)
}

// The key of a result is derived from the ciphertext, so the backup needs the stream's copy.
func TestPayloadThatIsSealedAgainReplacesItsOldCopy(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 3)
	subject := m.payloads[1].Subject
	m.payloads, m.unfinished = slices.Delete(m.payloads, 1, 2), map[string]bool{subject: true}
	m.grow("retry")
	m.payloads[2].Subject, m.payloads[2].Data = subject, []byte("again")
	check(t, w.Write(t.Context(), 0))
	got, err := readBack(t.Context(), b.URL)
	check(t, err)
	copies := slices.DeleteFunc(got.payloads, func(p archive.Message) bool { return p.Subject != subject })
	if len(copies) != 1 || string(copies[0].Data) != "again" {
		t.Errorf("the backup has the copies %+v, want only the new one", copies)
	}
}

type unreadablePayloads struct{ *model }

func (unreadablePayloads) PayloadState(context.Context) (*StreamState, error) {
	return nil, io.ErrClosedPipe
}

// Invariant B4.
func TestLogIsWrittenWhilePayloadsCannotBeCopied(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(*s3test.Bucket, *model, *Writer){
		"unreadable": func(_ *s3test.Bucket, m *model, w *Writer) { w.source = unreadablePayloads{m} },
		"unwritable": func(b *s3test.Bucket, _ *model, _ *Writer) {
			b.Inject(func(method, name string) s3test.Fault {
				if method == http.MethodPut && strings.HasPrefix(name, "payloads/") {
					return s3test.Denied
				}
				return s3test.None
			})
		},
	} {
		b, m, w := newBackup(t, 2)
		harm(b, m, w)
		for range 2 {
			m.grow("later")
			failure := w.Append(t.Context(), 0)
			if end, _ := w.store.End(t.Context()); !errors.Is(failure, ErrPayloadsBehind) || end.Seq != m.seq {
				t.Fatalf("%s: the backup ends at entry %d after the error %v, want %d and %v", name, end.Seq, failure, m.seq, ErrPayloadsBehind)
			}
			check(t, w.Upkeep(t.Context()))
		}
		b.Inject(nil)
		w.source = m
		check(t, w.Write(t.Context(), 0))
		wantBackup(t, b, m)
	}
}

// A slowJudge lets a test act in the middle of upkeep.
type slowJudge struct {
	*model
	meanwhile func()
}

func (s slowJudge) Needs(ctx context.Context, payloads []archive.Message, last uint64) (map[string]Need, error) {
	s.meanwhile()
	return s.model.Needs(ctx, payloads, last)
}

// Invariant B13.
func TestUpdatesProceedDuringUpkeep(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 3)
	w.source = slowJudge{m, sync.OnceFunc(func() {
		for range 6 {
			m.grow("meanwhile")
			check(t, w.Append(t.Context(), 0))
		}
	})}
	m.payloads = m.payloads[1:]
	check(t, w.Write(t.Context(), 0))
	if len(m.log) != 9 {
		t.Fatalf("the log has %d entries, want 9", len(m.log))
	}
	wantBackup(t, b, m)
	check(t, w.Write(t.Context(), 0))
	wantBackup(t, b, m)
}

// A large backup is not listed by every update, but its damage is still found.
func TestLargeBackupIsSeldomListed(t *testing.T) {
	t.Parallel()
	b, m, w := newBackup(t, 0)
	w.fullBytes = 1
	for range 2*recentObjects + 20 {
		m.grow("first")
		check(t, w.Append(t.Context(), 0))
	}
	check(t, w.Upkeep(t.Context()))
	lost := []string{slices.Max(slices.Collect(maps.Keys(b.Objects(logPrefix)))), slices.Min(slices.Collect(maps.Keys(b.Objects("payloads/"))))}
	for _, name := range lost {
		b.Set(name, nil)
	}
	m.grow("later")
	check(t, w.Write(t.Context(), 0))
	for _, name := range lost {
		if len(b.Objects(name)) > 0 {
			t.Errorf("the next update has written %s again, so it has listed all objects", name)
		}
	}
	w.keeper.passes = passesPerListing - 1
	check(t, w.Write(t.Context(), 0))
	wantBackup(t, b, m)
}

// After any sequence of changes, restarts and failed requests, the backup converges on the stream.
func TestBackupFollowsRandomChanges(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	b, m, w := newBackup(t, 1)
	for range tiertest.Pick(40, 150, 2000) {
		w.fullBytes = 300
		for range random.IntN(4) {
			m.grow("random")
		}
		for n := random.IntN(4); n > 0 && len(m.payloads) > 0; n-- {
			at := random.IntN(len(m.payloads))
			m.payloads = slices.Delete(m.payloads, at, at+1)
		}
		switch random.IntN(8) {
		case 0:
			w = newWriter(t, b, m)
		case 1:
			left := random.IntN(25)
			b.Inject(func(string, string) s3test.Fault {
				left--
				if left < 0 {
					return s3test.Denied
				}
				return s3test.None
			})
			_ = w.Write(t.Context(), 0)
			b.Inject(nil)
		case 2:
			check(t, w.Append(t.Context(), 0))
		default:
			check(t, w.Write(t.Context(), 0))
			wantBackup(t, b, m)
		}
	}
}
