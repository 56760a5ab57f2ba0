package store

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector/anchor"
)

// openNewLedger opens the store of a new ledger, whose writer does not run.
func openNewLedger(t *testing.T) (*Store, *site.Directory) {
	t.Helper()
	data := filepath.Join(t.TempDir(), "data")
	if _, err := offline.Init(t.Context(), offline.InitOptions{Data: data}); err != nil {
		t.Fatal(err)
	}
	d, err := site.OpenDirectory(site.WithDefaults(site.Options{Data: data, Listen: "127.0.0.1:0"}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Release(context.Background()) })
	conns, err := site.Connect(t.Context(), d.Options, d.Home, d.Config)
	if err != nil {
		t.Fatal(err)
	}
	d.OnRelease(conns.Close)
	authority, m := leadership.NewAuthority(site.Now, nil), monitor.New(nil)
	s, err := Open(t.Context(), d, conns, conns.JS, authority, m)
	if err != nil {
		t.Fatal(err)
	}
	leadership.New(t.Context(), leadership.Config{Log: s.WriterLog(), Projection: s.Projection}, authority, nil)
	return s, d
}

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

// The store reports that it cannot write the anchor, until the anchor is writable again
// (invariant M4).
func TestAnchorFailureLastsUntilAWriteSucceeds(t *testing.T) {
	t.Parallel()
	s, d := openNewLedger(t)
	head := s.ledger.State().Head()
	if err := s.Mark(t.Context(), head.Seq, head.SHA256); err != nil || s.AnchorFailure() != "" {
		t.Fatalf("Mark = %v, failure = %q", err, s.AnchorFailure())
	}
	good := s.anchor
	broken, _, err := trust.OpenAnchor(d)
	if err != nil {
		t.Fatal(err)
	}
	if err := broken.Close(); err != nil {
		t.Fatal(err)
	}
	s.anchor = broken
	if err := s.Mark(t.Context(), head.Seq+1, events.ZeroDigest); err == nil || s.AnchorFailure() != err.Error() {
		t.Errorf("Mark = %v, failure = %q", err, s.AnchorFailure())
	}
	s.anchor = good
	if err := s.Mark(t.Context(), head.Seq, head.SHA256); err != nil || s.AnchorFailure() != "" {
		t.Errorf("Mark = %v, failure = %q", err, s.AnchorFailure())
	}
}

func TestRemovedFileEndsTheTrust(t *testing.T) {
	t.Parallel()
	s, d := openNewLedger(t)
	check := s.WatchFiles(d)
	if check(); s.ledger.Fault() != nil {
		t.Fatalf("fault with all files = %v, want none", s.ledger.Fault())
	}
	if err := os.RemoveAll(site.AnchorDir(d.Options, d.Home)); err != nil {
		t.Fatal(err)
	}
	if check(); !errors.Is(s.ledger.Fault(), trust.ErrRestartNeeded) {
		t.Errorf("fault without the anchor = %v, want %v", s.ledger.Fault(), trust.ErrRestartNeeded)
	}
}
