package backupstore

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/s3test"
)

// An expiringModel is a source whose payloads have expired up to a time.
type expiringModel struct {
	*model
	upTo events.Instant
}

func (m *expiringModel) PayloadState(ctx context.Context) (*StreamState, error) {
	s, err := m.model.PayloadState(ctx)
	s.ExpiredUpTo = m.upTo
	return s, err
}

func wantExpiredUpTo(t *testing.T, when string, s Store, want events.Instant) {
	t.Helper()
	if got, err := s.ExpiredUpTo(t.Context(), testLedger); err != nil || got != want {
		t.Fatalf("%s: expired up to %d (%v), want %d", when, got, err, want)
	}
}

// The record never decreases, belongs to one generation, and costs nothing while it is unchanged
// (invariant B16).
func TestObjectsRecordExpiry(t *testing.T) {
	t.Parallel()
	b, m := s3test.New(t), &expiringModel{model: &model{id: testLedger}, upTo: epoch + 1}
	w, err := NewWriter(b.URL, testLedger, m, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	update := func(generation events.Instant) {
		t.Helper()
		m.grow("entry")
		if err := errors.Join(w.Append(t.Context(), generation), w.Upkeep(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	m.grow("first")
	if err := w.Append(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	wantExpiredUpTo(t, "before any upkeep", w.store, epoch+1)
	for _, upTo := range []events.Instant{epoch + 3, epoch + 2, 0, epoch + 3} {
		m.upTo = upTo
		update(0)
		wantExpiredUpTo(t, "after an update", w.store, epoch+3)
	}
	b.Inject(func(_, name string) s3test.Fault {
		if strings.HasPrefix(name, "expired/") {
			t.Errorf("an update has accessed the unchanged %s", name)
		}
		return s3test.None
	})
	update(0)
	b.Inject(nil)

	records := b.Objects("expired/")
	if len(records) != 1 {
		t.Fatalf("the backup has %d records, want 1", len(records))
	}
	for name := range records {
		b.Set(name, encodeExpiry("other", epoch+3))
	}
	if _, err := w.store.ExpiredUpTo(t.Context(), testLedger); !errors.Is(err, ErrDamaged) {
		t.Errorf("reading another ledger's record = %v, want %v", err, ErrDamaged)
	}
	w.keeper = nil // as after a restart
	update(0)
	wantExpiredUpTo(t, "after a repair", w.store, epoch+3)

	m.upTo = 0
	update(gapTime)
	wantExpiredUpTo(t, "in a new generation", w.store, 0)
}

func TestDirectoryRecordsExpiry(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, c := range []struct{ upTo, want events.Instant }{{0, 0}, {epoch + 2, epoch + 2}, {epoch + 1, epoch + 2}, {0, epoch + 2}} {
		if err := RecordExpiry(t.Context(), dir, testLedger, c.upTo); err != nil {
			t.Fatal(err)
		}
		wantExpiredUpTo(t, "after an update", directory(dir), c.want)
	}
}
