package projector

import (
	"errors"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
)

// Any failed read marks the store as damaged, and repairing the store restores the records
// (invariant P6).
func TestReadErrorLeadsToRepair(t *testing.T) {
	for name, read := range map[string]func(p *Projection, effect, name aggregate.Key) error{
		"truncated file under a view": func(p *Projection, _, _ aggregate.Key) error {
			return p.latest.Load().read(func(pebble.Reader) error { return io.EOF })
		},
		"truncated file under a query": func(p *Projection, _, _ aggregate.Key) error {
			return p.read(func(*pebble.DB) error { return io.ErrUnexpectedEOF })
		},
		"name without its record": func(p *Projection, effect, name aggregate.Key) error {
			if err := p.db.Delete(recordKey(effect), pebble.NoSync); err != nil {
				t.Fatal(err)
			}
			_, err := p.views.openView(p.db, p.monitor, 1, "").Record(name)
			return err
		},
	} {
		w := newSimulatedLedger(t)
		id := w.createSettledEffect()
		p := openEvictingProjection(t, vfs.NewMem())
		mustApply(t, p, w.entries...)
		if err := p.read(func(db *pebble.DB) error { return errors.Join(p.store(db), p.forcePublishView(db)) }); err != nil {
			t.Fatal(err)
		}
		e := p.State().Reading().Effect(id)
		c := e.Prepared.Context
		named := aggregate.Key{Kind: aggregate.KindName, ID: string(e.Tenant) + "\x00" + string(c.RunID) + "\x00" + string(c.CausalID)}
		if err := read(p, aggregate.Key{Kind: aggregate.KindEffect, ID: string(id)}, named); err == nil || !pebble.IsCorruptionError(p.Fault()) {
			t.Errorf("%s: got error %v and fault %v", name, err, p.Fault())
		}
		if err := p.reopenStore(t.Context(), w.log); err != nil {
			t.Fatal(err)
		}
		if got, err := p.latest.Load().Record(named); string(got) != string(id) || err != nil {
			t.Errorf("%s: after the repair the name resolves to %q, %v", name, got, err)
		}
		mustClose(t, p)
	}
}
