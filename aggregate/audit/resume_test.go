package audit_test

import (
	"math/rand/v2"
	"reflect"
	"regexp"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// saveAndResume audits the entries in `first`, saves the audit, and resumes it with the entries in
// `then`.
func saveAndResume(t *testing.T, first, then []events.Stored) audit.Report {
	t.Helper()
	a, store := audit.New(), memStore{}
	a.Keep(store, 0)
	a.WillSave()
	state := aggregate.New()
	for i := range first {
		a.Entry(first[i])
		state.Apply(&first[i])
	}
	text, err := a.Save()
	if err != nil {
		t.Fatal(err)
	}
	b, err := audit.Resume(text, store, 0, state)
	if err != nil {
		t.Fatal(err)
	}
	for i := range then {
		b.Entry(then[i])
	}
	if err := b.Unread(); err != nil {
		t.Fatal(err)
	}
	r := b.Report()
	r.State = nil
	return r
}

// A resumed audit has the same findings as an audit of the whole log.
func TestResumedAuditMatchesFullAudit(t *testing.T) {
	seed := tiertest.Seed(t)
	for run := range uint64(20) {
		w := rehearsal.Walker{World: rehearsal.New(), Calm: run%2 == 0}
		w.Controls = run%4 < 2
		if w.Controls {
			w.AddControls()
		}
		w.Pick = rand.New(rand.NewPCG(run, 2*seed)).IntN
		for range 150 {
			w.Step()
		}
		want := runAudit(w.Entries)
		cut := 1 + w.Pick(len(w.Entries)-1)
		got := saveAndResume(t, w.Entries[:cut], w.Entries[cut-1:])
		if got.Before != uint64(cut) || got.Digest != "" {
			t.Errorf("%+v", got)
		}
		want.State, want.Digest, got.Before = nil, "", 0
		// The resumed audit rechecks the last saved entry, so ignore the number of checks.
		for i := range got.Rules {
			want.Rules[i].Checked = got.Rules[i].Checked
		}
		if !reflect.DeepEqual(want, got) {
			t.Fatalf("run %d, saved after entry %d:\n%+v\n%+v", run, cut, want, got)
		}
	}
}

// An audit loses no information when it is saved and resumed repeatedly.
func TestRepeatedResumePreservesState(t *testing.T) {
	entries, store := newSampleLog().Entries, memStore{}
	a := audit.New()
	a.Keep(store, 0)
	a.WillSave()
	for i := range entries {
		a.Entry(entries[i])
		text, err := a.Save()
		if err != nil {
			t.Fatalf("entry %d: %v, %+v", entries[i].Seq, err, a.Report().First)
		}
		if a, err = audit.Resume(text, store, 0, a.State()); err != nil {
			t.Fatal(err)
		}
		a.Entry(entries[i])
	}
}

// A resumed audit detects violations of the rules that were in force when the audit was saved.
func TestResumedAuditDetectsViolations(t *testing.T) {
	s, tried := newSampleLog(), 0
	for _, c := range authorityTamperCases {
		d := newTamperedLog()
		at := c.do(d)
		log := d.rebuildHashChain()
		cut := int(at.Seq) - 1
		if cut < 1 || !reflect.DeepEqual(log[:cut], s.Entries[:cut]) {
			continue
		}
		wantFinding(t, saveAndResume(t, log[:cut], log[cut-1:]).First, c.code, at)
		tried++
	}
	if tried < 10 {
		t.Errorf("only %d were tried", tried)
	}
}

// Resuming an audit on a different or truncated log produces a finding.
func TestResumeDetectsDifferentLog(t *testing.T) {
	s := newSampleLog()
	half := len(s.Entries) / 2
	if f := saveAndResume(t, s.Entries[:half], s.Entries[:half-1]).First; f == nil || f.Code != audit.SequenceGap || f.Position.Seq != uint64(half) {
		t.Errorf("shorter: %+v", f)
	}
	if f := saveAndResume(t, s.Entries[:half], s.Entries[half+1:]).First; f == nil || f.Code != audit.SequenceGap {
		t.Errorf("with a gap: %+v", f)
	}
	other := s.Entries[half-1]
	other.SHA256 = events.ZeroDigest
	if f := saveAndResume(t, s.Entries[:half], []events.Stored{other}).First; f == nil || f.Code != audit.ChainBroken || f.Position.Seq != uint64(half) {
		t.Errorf("another log: %+v", f)
	}
}

// An audit that starts from the beginning, instead of resuming, also detects that the log differs
// from the log that was verified earlier.
func TestNewAuditDetectsDifferentLog(t *testing.T) {
	s := newSampleLog()
	n := len(s.Entries)
	for _, c := range []struct {
		sha256 events.Digest
		have   int
		code   audit.Code
	}{{s.Entries[n-1].SHA256, n, ""}, {s.Entries[n-1].SHA256, n - 1, audit.SequenceGap}, {events.ZeroDigest, n, audit.ChainBroken}} {
		a := audit.New()
		a.Knows(uint64(n), c.sha256)
		for i := range s.Entries[:c.have] {
			a.Entry(s.Entries[i])
		}
		if f := a.Report().First; (f == nil) != (c.code == "") || f != nil && (f.Code != c.code || f.Position.Seq != uint64(n)) {
			t.Errorf("want %q, got %+v", c.code, f)
		}
	}
}

// Version 0.3.0 copied an empty `lifts` from a statement to its permit. The member is part of the
// permit's digest, so a saved audit must keep it.
func TestResumedAuditKeepsEmptyLifts(t *testing.T) {
	w := rehearsal.New()
	w.Batch(aggregate.RegisterOperation{Contract: rehearsal.Bill(1)}, aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	id := w.Do(rehearsal.Prepare(rehearsal.Producer, "bill", `{"account":"a","amount":101}`, "run", "step")).EffectID
	signed := w.Signed(rehearsal.Approver, id, "approve", func(s map[string]any) { s["lifts"] = map[string]any{} })
	w.Do(aggregate.Approve{Caller: rehearsal.Approver, EffectID: id, Signed: signed})
	cut := len(w.Entries)
	w.Do(w.Admit(rehearsal.Producer, id))

	l := newTamperedLogFromStory(&sampleLog{World: w})
	var sums [2]events.Digest
	editEvent(l, id, func(_ *event, d *events.Permitted) {
		d.Permit.Authorization.Lifts = &events.Lifts{}
		sums = [2]events.Digest{events.DigestOf(&d.Permit), events.DigestOf(&d.Permit.Authorization)}
	})
	editEvent(l, id, func(ev *event, d *events.Admitted) {
		d.Intent.PermitSHA256, d.Intent.AuthorizationSHA256 = sums[0], sums[1]
		ev.IntentSHA256 = events.DigestOf(&d.Intent)
	})
	log := l.rebuildHashChain()
	if f := runAudit(log).First; f != nil {
		t.Fatalf("the full audit rejects a valid log: %+v", *f)
	}
	if f := saveAndResume(t, log[:cut], log[cut-1:]).First; f != nil {
		t.Errorf("the resumed audit rejects a valid log: %+v", *f)
	}
}

// Release 0.10.0 has counted no actions and kept no keys of collected effects, which the rules of log format 9 need.
func TestProgressOfRelease10IsNotResumed(t *testing.T) {
	a, store := audit.New(), memStore{}
	a.Keep(store, 0)
	a.WillSave()
	for _, entry := range rehearsal.NewIn(8).Entries {
		a.Entry(entry)
	}
	text, err := a.Save()
	if err == nil {
		_, err = audit.Resume(text, store, 0, a.State())
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := audit.Resume(regexp.MustCompile(`^{"v":\d+`).ReplaceAll(text, []byte(`{"v":17`)), store, 0, a.State()); err == nil {
		t.Error("the progress was resumed, want a new audit")
	}
}
