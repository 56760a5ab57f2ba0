package embedded

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector/anchor"
)

// The log must contain the exact entry that the anchor has recorded. Otherwise, the node marks the
// log as untrusted and reports the reason and the log position (specification section 16).
func TestLogMustMatchAnchor(t *testing.T) {
	w, log := rehearsal.New(), eventlog.NewMemory(rehearsal.LedgerID, time.Unix(0, 0))
	for _, e := range w.Entries {
		if err := log.Append(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	status, err := log.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	last := w.Entries[len(w.Entries)-1]
	for name, c := range map[string]struct {
		seen     func(*anchor.Mark)
		wantText string
	}{
		"the end":          {func(*anchor.Mark) {}, ""},
		"an earlier entry": {func(m *anchor.Mark) { m.Seq, m.SHA256 = 1, w.Entries[0].SHA256 }, ""},
		"beyond the end":   {func(m *anchor.Mark) { m.Seq++ }, "the anchor has recorded"},
		"another entry":    {func(m *anchor.Mark) { m.SHA256 = events.ZeroDigest }, "the entry differs from the one recorded by the anchor"},
		"another stream":   {func(m *anchor.Mark) { m.Fingerprint = events.ZeroDigest }, "the log stream was recreated"},
	} {
		mark := anchor.Mark{LedgerID: rehearsal.LedgerID, Fingerprint: status.Fingerprint(rehearsal.LedgerID), Seq: last.Seq, SHA256: last.SHA256}
		c.seen(&mark)
		_, err := trust.CheckAnchor(t.Context(), log, mark)
		if c.wantText == "" && err != nil || c.wantText != "" && (!errors.Is(err, eventlog.ErrUntrusted) || !strings.Contains(err.Error(), c.wantText)) {
			t.Errorf("%s: %v, want %q", name, err, c.wantText)
		}
	}
}

// The node stops claiming effects while it cannot write the anchor, and resumes once the anchor is
// writable again (invariant M4).
func TestUnwritableAnchorBlocksClaims(t *testing.T) {
	t.Parallel()
	s, _ := startLeader(t, initLedgerDir(t))
	c, head := s.capacity, s.ledger.State().Head()
	if err := s.store.Mark(t.Context(), head.Seq, head.SHA256); err != nil || c.claimsBlockedReason() != "" {
		t.Fatalf("Mark = %v, held reason = %q", err, c.claimsBlockedReason())
	}
	good := s.store.anchor
	broken, _, err := trust.OpenAnchor(s.dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := broken.Close(); err != nil {
		t.Fatal(err)
	}
	s.store.anchor = broken
	if err := s.store.Mark(t.Context(), head.Seq+1, events.ZeroDigest); err == nil || !strings.Contains(c.claimsBlockedReason(), "the anchor cannot be written") {
		t.Errorf("Mark = %v, held reason = %q", err, c.claimsBlockedReason())
	}
	s.store.anchor = good
	if err := s.store.Mark(t.Context(), head.Seq, head.SHA256); err != nil || c.claimsBlockedReason() != "" {
		t.Errorf("Mark = %v, held reason = %q", err, c.claimsBlockedReason())
	}
}
