package feed

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// appendRecovery appends an entry that records a recovery, after which the log has the given offset.
func (fx *fixture) appendRecovery(historyMissing bool, offset uint64) {
	fx.Helper()
	seq := fx.last.Seq + 1
	data := events.LedgerRecovered{From: "place", HistoryMissing: historyMissing, LastGood: events.Position{Seq: fx.last.Seq},
		OldFingerprint: events.ZeroDigest, NewFingerprint: events.ZeroDigest}
	next := events.Seal(events.Entry{V: events.Format, LedgerID: "01LEDGER", Seq: seq, Prev: fx.last.SHA256, Time: 1, Events: []events.Event{
		{V: events.Format, ID: events.EventID(fmt.Sprint(seq, ".0")), Type: events.TypeLedgerRecovered, Time: 1, Actor: "main/operator", Data: data}}})
	if err := fx.log.Append(fx.Context(), next); err != nil {
		fx.Fatal(err)
	}
	fx.mu.Lock()
	defer fx.mu.Unlock()
	fx.last, fx.end = next, End{Seq: seq, Events: fx.end.Events + 1, SHA256: next.SHA256, Offset: offset}
}

// A copy of a data directory has a stream that matches its log, but the original may have used the next
// numbers. A gap in log format 8 keeps them (invariant F6).
func TestEpochChangesAtGap(t *testing.T) {
	s := newFixture(t)
	s.appendEntries(3, 2)
	f, stop := s.startFeed()
	original := s.awaitCaughtUp(f).Epoch
	restart := func() string {
		stop()
		f, stop = s.startFeed()
		return s.awaitCaughtUp(f).Epoch
	}
	restart()
	s.appendRecovery(false, 0)
	if got := s.awaitCaughtUp(f).Epoch; got != original {
		t.Errorf("epoch after a move = %q, want %q", got, original)
	}
	s.appendEntries(1)
	s.appendRecovery(true, 0)
	s.appendEntries(2)
	renewed := s.awaitCaughtUp(f).Epoch
	if renewed == original {
		t.Errorf("epoch after a gap = %q, want a new one", renewed)
	}
	if got := restart(); got != renewed {
		t.Errorf("epoch after a restart = %q, want %q", got, renewed)
	}
	stop()
	if err := s.js.DeleteStream(t.Context(), wire.FeedStream); err != nil {
		t.Fatal(err)
	}
	if got, want := restart(), "epoch 3"; got != want {
		t.Errorf("epoch after a rebuild = %q, want %q, which is one change", got, want)
	}
}
