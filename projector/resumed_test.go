package projector

import (
	"errors"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// resumableAudit is an audit that is repeatedly saved and resumed from disk.
type resumableAudit struct {
	*testing.T
	*audit.Audit
	store *Scratch
	pick  func(int) int
}

func (ra *resumableAudit) createStoreDir() (Directory, error) {
	dir := tempDirectory(ra.TempDir() + "/store")
	return dir, os.MkdirAll(dir.Dir(), 0o700)
}

// saveAndResume saves the audit and resumes it from a copy of its files.
func (ra *resumableAudit) saveAndResume() {
	ra.Helper()
	text, err := ra.Save()
	if err = errors.Join(err, ra.store.Put("audit", text), ra.store.Leave(ra.State())); err != nil {
		ra.Fatalf("%v, %+v", err, ra.Report().First)
	}
	to, state := tempDirectory(ra.TempDir()+"/store"), (*aggregate.State)(nil)
	err = errors.Join(CloneScratch(to.Dir(), storeOf(ra.store).dir.Dir()), storeOf(ra.store).dir.Remove())
	if err == nil {
		ra.store, state, err = OpenScratch(to)
	}
	if err != nil {
		ra.Fatal(err)
	}
	storeOf(ra.store).writeThreshold, storeOf(ra.store).resident = 1+ra.pick(30), ra.pick(8)
	text, err = ra.store.Get("audit")
	if err == nil {
		ra.Audit, err = audit.Resume(text, ra.store, ra.pick(8), state)
	}
	if err != nil {
		ra.Fatal(err)
	}
}

// An audit of a valid log that is repeatedly saved and resumed reaches the same state as the ledger
// and does not report any findings, even if the ledger's history has gaps.
func TestAuditResumesFromScratchStore(t *testing.T) {
	seed := tiertest.Seed(t)
	for run := range tiertest.Pick[uint64](2, 12, 50) {
		pick := rand.New(rand.NewPCG(run, 77*seed)).IntN
		w := rehearsal.Walker{World: rehearsal.New(), Calm: run%4 > 0}
		w.Pick = pick
		n := &resumableAudit{T: t, Audit: audit.New(), pick: pick}
		n.store = NewScratch(n.createStoreDir)
		storeOf(n.store).writeThreshold, storeOf(n.store).resident = 1+pick(30), pick(8)
		n.Keep(n.store, pick(8))
		n.WillSave()
		read := 0
		for range 200 {
			if w.Step(); pick(50) == 0 {
				w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere", Allowed: []events.OperationName{"note", "wire"}},
					HistoryMissing: true, Since: w.State.Head().Time})
				for len(w.State.Astray(1)) > 0 {
					w.Do(aggregate.LoseTrack{Limit: 3})
				}
			}
			for ; read < len(w.Entries); read++ {
				if n.Entry(w.Entries[read]); pick(25) == 0 {
					n.saveAndResume()
					n.Entry(w.Entries[read])
				}
			}
		}
		if r := n.Report(); r.First != nil || n.Unread() != nil || n.State().Digest() != w.State.Digest() {
			t.Errorf("run %d: %+v, %v", run, r.First, n.Unread())
		}
		if err := n.store.Close(); err != nil {
			t.Error(err)
		}
	}
}
