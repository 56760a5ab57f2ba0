package projector

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newBacklogWorld returns a ledger in which two producers have requested a charge every second, and have withdrawn a few.
func newBacklogWorld(t *testing.T, size int) (w *rehearsal.World, waiting []events.EffectID) {
	w = rehearsal.New()
	for i := range size {
		who := []aggregate.Caller{rehearsal.Producer, rehearsal.Producer, rehearsal.Other}[i%3]
		payload := fmt.Sprintf(`{"account":"a","amount":%d}`, 1+i%7)
		d := w.Do(rehearsal.Submit(who, "charge", payload, events.RunID(who.Principal), events.CausalID(strconv.Itoa(i))))
		if d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
		if i < 3 || i%41 == 0 {
			w.Do(aggregate.Withdraw{Caller: who, EffectID: d.EffectID})
		} else {
			waiting = append(waiting, d.EffectID)
		}
		w.Tick(time.Second)
	}
	return w, waiting
}

// reopenEvicted stores w's log, lets `change` alter the rows, and opens the store with the backlog evicted.
func reopenEvicted(t *testing.T, w *rehearsal.World, change func(*pebble.DB) error) *Projection {
	files := vfs.NewMem()
	p := mustOpen(t, "p", files)
	mustApply(t, p, w.Entries...)
	if err := errors.Join(p.Sync(), change(p.db), p.Close()); err != nil {
		t.Fatal(err)
	}
	p, err := Open("p", Options{FS: files, Resident: 8, Now: func() events.Instant { return w.At }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() }) // a damaged store reports its failure again
	return p
}

func unchanged(*pebble.DB) error { return nil }

// The counts, amounts, times and lists of what needs attention are the same with an evicted backlog as in memory.
func TestAttentionOfEvictedBacklog(t *testing.T) {
	w, waiting := newBacklogWorld(t, 200)
	evicted, plain := reopenEvicted(t, w, unchanged), mustOpen(t, "p", vfs.NewMem())
	defer mustClose(t, plain)
	plain.opts.Now = evicted.opts.Now
	mustApply(t, plain, w.Entries...)
	if got := evicted.State().EvictedBacklog(); got != len(waiting) {
		t.Fatalf("%d effects are evicted, want %d", got, len(waiting))
	}
	causes := map[wire.AttentionCause]bool{}
	for range 4 { // first some are stalled, and later some are about to expire
		for _, reader := range []*aggregate.Caller{nil, &rehearsal.Operator, &rehearsal.Other, &rehearsal.Foreman} {
			var found [2][]ConcernGroup
			for i, p := range []*Projection{evicted, plain} {
				groups, _, err := p.Concerns(t.Context(), reader, nil)
				if err != nil {
					t.Fatal(err)
				}
				for _, g := range groups {
					if g.Count > 0 && len(g.Samples) == 0 {
						t.Errorf("the group of cause %s has no samples", g.Cause)
					}
					g.Samples, g.Waits, g.Resources, g.Tasks, g.Runs, causes[g.Cause] = nil, nil, nil, nil, nil, true
					found[i] = append(found[i], g)
				}
			}
			if !reflect.DeepEqual(found[0], found[1]) {
				t.Errorf("for %v, the groups are\n%+v\nwant\n%+v", reader, found[0], found[1])
			}
		}
		checkConcerns(t, w, evicted)
		w.Tick(30 * time.Second)
	}
	if !causes[wire.AttentionStalled] || !causes[wire.AttentionExpiring] {
		t.Errorf("the causes were %v, want stalled and expiring among them", causes)
	}
}

// A waiting effect whose record or index row is lost or malformed never passes for absent. The store fails, which
// has it rebuilt.
func TestDamagedBacklogFailsTheStore(t *testing.T) {
	w, waiting := newBacklogWorld(t, 60)
	key := aggregate.Key{Kind: aggregate.KindEffect, ID: string(waiting[0])}
	for name, damage := range map[string]func(*pebble.DB) error{
		"lost record":      func(db *pebble.DB) error { return db.Delete(recordKey(key), pebble.NoSync) },
		"malformed record": func(db *pebble.DB) error { return db.Set(recordKey(key), []byte(`{"id":`), pebble.NoSync) },
		"lost rows": func(db *pebble.DB) (err error) {
			for _, row := range w.State.Leads(key) {
				err = errors.Join(err, db.Delete(recordKey(row), pebble.NoSync))
			}
			return err
		},
	} {
		p := reopenEvicted(t, w, damage)
		if _, _, err := p.Concerns(t.Context(), nil, func(*aggregate.State, events.Instant) func(*aggregate.Effect) aggregate.Wait {
			return func(*aggregate.Effect) aggregate.Wait { return aggregate.Wait{WillExpire: true} }
		}); !errors.Is(err, ErrUnread) || !pebble.IsCorruptionError(p.Fault()) {
			t.Errorf("%s: the count gave %v and the store's fault is %v, want an unread record and corruption", name, err, p.Fault())
		}
	}
}

// A store of version 0.6.0 gets the index of its backlog when it is opened, without the log.
func TestStoreWithoutCohortsIsMigrated(t *testing.T) {
	w, waiting := newBacklogWorld(t, 100)
	p := reopenEvicted(t, w, func(db *pebble.DB) (err error) {
		for _, kind := range []aggregate.Kind{aggregate.KindWaiting, aggregate.KindCohort} {
			err = errors.Join(err, db.DeleteRange([]byte{byte(kind)}, []byte{byte(kind) + 1}, pebble.NoSync))
		}
		for _, id := range waiting {
			err = errors.Join(err, db.Set(recordKey(aggregate.Key{Kind: aggregate.KindOpen, ID: string(id)}), nil, pebble.NoSync))
		}
		return errors.Join(err, db.Set(formatVersionKey(), []byte("14"), pebble.NoSync))
	})
	s := p.State().Reading()
	if err := errors.Join(append(s.Check(), s.Unread())...); err != nil || s.EvictedBacklog() != len(waiting) || s.Held() != w.State.Held() {
		t.Fatalf("%d effects are evicted (%v), want %d", s.EvictedBacklog(), err, len(waiting))
	}
	if got, want := mustDigest(t, p), mustDigest(t, reopenEvicted(t, w, unchanged)); got != want {
		t.Errorf("the rows have the digest %s, want %s", got, want)
	}
}
