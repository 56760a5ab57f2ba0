package audit_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

var errNameLookup = errors.New("the names cannot be read")

// failingNameIndex is a snapshot that contains all of a state's records, but returns an error for
// every lookup by causal ID.
type failingNameIndex struct{ *aggregate.State }

func (n failingNameIndex) At() (uint64, events.Digest) { return n.Head().Seq, n.Head().SHA256 }

func (n failingNameIndex) Record(k aggregate.Key) ([]byte, error) {
	if k.Kind == aggregate.KindName {
		return nil, errNameLookup
	}
	value, _ := n.State.Record(k)
	return value, nil
}

func (failingNameIndex) Rows(aggregate.Kind, string, int) ([]aggregate.Row, error) { return nil, nil }

// evictingStore is a store that evicts as much of the state as possible.
type evictingStore struct{ memStore }

func (evictingStore) Relieve(state *aggregate.State) error {
	state.ClearTouched()
	state.Evict(failingNameIndex{state.Branch()}, 0)
	return nil
}

// newLogWithBatch returns a log whose last entry contains the given number of requests.
func newLogWithBatch(requests int) []events.Stored {
	w := rehearsal.New()
	var all []aggregate.Command
	for i := range requests {
		all = append(all, rehearsal.Submit(rehearsal.Producer, "note", `{"account":"x"}`, "run", events.CausalID(fmt.Sprint(i))))
	}
	w.Batch(all...)
	return w.Entries
}

// If looking up a causal ID fails, the audit must not conclude that the ID is new (invariant U5).
// This applies to both small and large entries.
func TestFailedNameLookupIsReported(t *testing.T) {
	for _, requests := range []int{1, 12} {
		log := newLogWithBatch(requests)
		a := audit.New()
		a.Keep(evictingStore{memStore{}}, 0)
		for _, e := range log {
			a.Entry(e)
		}
		if n := len(log[len(log)-1].Events); !errors.Is(a.Unread(), errNameLookup) {
			t.Errorf("an entry of %d events: %v", n, a.Unread())
		}
	}
}

// The audit detects a causal ID that is used twice within one entry, regardless of the entry's
// size.
func TestDuplicateCausalIDWithinEntry(t *testing.T) {
	for _, requests := range []int{2, 12} {
		log := newLogWithBatch(requests)
		last := &log[len(log)-1]
		var first, second int // indexes of the last two requests
		for i := range last.Events {
			if _, ok := last.Events[i].Data.(events.Prepared); ok {
				first, second = second, i
			}
		}
		p := last.Events[second].Data.(events.Prepared)
		p.Context.CausalID = last.Events[first].CausalID
		rehash(&p)
		last.Events[second].CausalID, last.Events[second].Data = p.Context.CausalID, p
		*last = events.Seal(last.Entry)

		a := audit.New()
		for _, e := range log {
			a.Entry(e)
		}
		if found := a.Report().First; found == nil || found.Code != audit.DuplicateCausalID {
			t.Errorf("an entry of %d events: %+v", len(last.Events), found)
		}
	}
}
