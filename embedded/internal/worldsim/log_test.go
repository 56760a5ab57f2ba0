package worldsim

import (
	"context"
	"math/rand/v2"
	"sync"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/wire"
)

var headKey = sync.OnceValue(func() *checkpoint.Key {
	return must(checkpoint.ParseKey(must(checkpoint.NewKey(rand.NewChaCha8([32]byte{}), rehearsal.LedgerID))))
})

// checkLog audits the stored log, and the passport of every effect in it (invariant X5).
func (w *world) checkLog() {
	a, passports := audit.New(), map[events.EffectID]*wire.Passport{}
	var tree merkleTree
	var last events.Stored
	for last.Seq < w.node.ledger.State().Seq() {
		for _, last = range must(w.site.log.Read(context.Background(), last.Seq+1, 0)) {
			a.Entry(last)
			for i, body := range checkpoint.Bodies(&last) {
				leaf := tree.add(body)
				if id := last.Events[i].EffectID; id != "" {
					passports[id] = addToPassport(passports[id], &last, i, body, leaf)
				}
			}
		}
	}
	w.head = last.SHA256
	report := a.Report()
	if f := report.First; f != nil {
		w.violate("X5", "the audit finds %s at %v: %s", f.Code, f.Position, f.Message)
	} else if want := w.node.ledger.State().Digest(); report.Digest != want {
		w.violate("X5", "the log folds to the state %v, want the writer's %v", report.Digest, want)
	}

	key := headKey()
	head := must(key.Sign(checkpoint.Head{Entry: last.SHA256, LedgerID: rehearsal.LedgerID, Size: tree.size, Root: must(tlog.TreeHash(tree.size, &tree)),
		Position: w.node.ledger.State().Head().Last, Time: last.Time}))
	for _, e := range w.effects {
		p := passports[e.id]
		p.Proof.Key, p.Proof.Head, p.Proof.Receipt = key.Verifier.Name(), head, e.receipt
		for i := range p.Proof.Events {
			included := &p.Proof.Events[i]
			for _, h := range must(tlog.ProveRecord(tree.size, included.Leaf, &tree)) {
				included.Hashes = append(included.Hashes, h.String())
			}
		}
		p.Proof.Signature = must(key.SignDocument(wire.InclusionDocument, p.Proof.Digest()))
		if f := audit.Passport(p, key.Verifier).First; f != nil {
			w.violate("X5", "the passport of %v has %s at %v: %s", e, f.Code, f.Position, f.Message)
		}
	}
}

// addToPassport adds event i of an entry to p, which is nil for an effect's first event.
func addToPassport(p *wire.Passport, entry *events.Stored, i int, body []byte, leaf int64) *wire.Passport {
	if p == nil {
		p = &wire.Passport{V: events.Format, Proof: wire.Inclusion{V: events.Format, LedgerID: entry.LedgerID, EffectID: entry.Events[i].EffectID, Complete: true}}
	}
	at := events.Position{Seq: entry.Seq, Index: i}
	p.Events = append(p.Events, wire.HistoryItem{Position: at, Event: body})
	p.Proof.Events = append(p.Proof.Events, wire.Included{Position: at, SHA256: events.DigestBytes(body), EntrySHA256: entry.SHA256, EntryTime: entry.Time, Leaf: leaf})
	return p
}

// A merkleTree is the tree of the log's events, held in memory.
type merkleTree struct {
	size   int64
	hashes []tlog.Hash
}

// add appends a leaf and returns its index.
func (t *merkleTree) add(body []byte) int64 {
	t.hashes = append(t.hashes, must(tlog.StoredHashes(t.size, body, t))...)
	t.size++
	return t.size - 1
}

func (t *merkleTree) ReadHashes(indexes []int64) ([]tlog.Hash, error) {
	found := make([]tlog.Hash, len(indexes))
	for i, index := range indexes {
		found[i] = t.hashes[index]
	}
	return found, nil
}
