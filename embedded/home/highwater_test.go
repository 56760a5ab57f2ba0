package home

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

// An older copy that is put over the directory, and the empty marker of an earlier release, do not
// hide the newest entry.
func TestMarkerIdentifiesNewestEntry(t *testing.T) {
	h := initHome(t)
	older, newer := filepath.Join(h.Dir(), "reached-9"), ReachedEntry{LedgerID: h.LedgerID(), Seq: 10, SHA256: events.Digest(strings.Repeat("a", 64)), Time: 2}
	if err := h.ReachEntry(ReachedEntry{LedgerID: h.LedgerID(), Seq: 9, SHA256: events.ZeroDigest, Time: 1}); err != nil {
		t.Fatal(err)
	}
	saved, err := os.ReadFile(older)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range [][]byte{saved, nil} {
		if err := h.ReachEntry(newer); err != nil {
			t.Fatal(err)
		}
		if names, _ := h.markerFiles(); len(names) != 1 {
			t.Errorf("markers = %v, want only the newest", names)
		}
		if err := os.WriteFile(older, text, fileMode); err != nil {
			t.Fatal(err)
		}
		if got := h.ReachedEntry(); got != newer {
			t.Errorf("entry beside the marker %q = %+v, want %+v", text, got, newer)
		}
	}
	if err := h.Reach(3); err != nil || h.ReachedEntry() != (ReachedEntry{Seq: 3}) {
		t.Errorf("entry after lowering the mark = %+v, %v; want only position 3", h.ReachedEntry(), err)
	}
}
