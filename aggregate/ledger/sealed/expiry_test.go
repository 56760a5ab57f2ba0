package sealed

import (
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (f *fixture) wantExpiredUpTo(when string, want events.Instant) {
	f.t.Helper()
	if got, err := ExpiredUpTo(f.t.Context(), f.js); err != nil || got != want {
		f.t.Fatalf("%s: expired up to %v (%v), want %v", when, got, err, want)
	}
}

// The record advances only with payloads that expire, so it covers no later effect (invariant S10).
func TestTidyRecordsExpiry(t *testing.T) {
	t.Parallel()
	const keep = time.Minute
	f := newPresentFixture(t, Config{})
	var want events.Instant
	for _, step := range []string{"first", "second"} {
		f.revoke(f.submitLetter(step))
		f.wantTidy("before the expiry", keep, 0, 20)
		f.wantExpiredUpTo("before the expiry", want)
		want, f.At = f.At, f.At.Add(2*keep)
		f.wantTidy("after the expiry", keep, 1, 20)
		f.wantExpiredUpTo("after the expiry", want)
	}
	stream, err := f.js.Stream(t.Context(), wire.ResponseStream)
	if err != nil {
		t.Fatal(err)
	}
	if got := stream.CachedInfo().State.Msgs; got != 1 {
		t.Errorf("the stream has %d records, want 1", got)
	}
}

// A node that is killed between the record and the removal must not keep what a restore leaves out.
func TestRecordedExpiryOutlastsRaisedKeep(t *testing.T) {
	t.Parallel()
	f := newPresentFixture(t, Config{})
	expired, open := f.submitLetter("expired"), f.submitLetter("open")
	f.revoke(expired)
	if err := f.RecordExpiry(t.Context(), f.At); err != nil {
		t.Fatal(err)
	}
	f.At = f.At.Add(time.Second)
	later := f.submitLetter("later")
	f.revoke(later)
	f.restart()
	f.wantTidy("with a long keep", 1000*time.Hour, 1, 30)
	if !f.canOpen(open) || !f.canOpen(later) {
		t.Errorf("the open and the later payload exist = %v and %v, want both", f.canOpen(open), f.canOpen(later))
	}
}

func TestExpiryOfLostHistoryIsReset(t *testing.T) {
	t.Parallel()
	f := newPresentFixture(t, Config{})
	f.revoke(f.submitLetter("ended"))
	if err := f.RecordExpiry(t.Context(), f.At.Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	f.wantTidy("after a rollback of the log", time.Hour, 0, 30)
	f.wantExpiredUpTo("after a rollback of the log", 0)
}
