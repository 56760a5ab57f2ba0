package rehearsal

import (
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A Snapshot is an [aggregate.Snapshot] in memory, with the contents that a projection would store.
type Snapshot struct {
	// BeforeRead is called before every read, unless it is nil. The read fails if it returns an error.
	BeforeRead func() error

	head   aggregate.Head
	values map[aggregate.Kind]map[string][]byte
	ids    map[aggregate.Kind][]string // sorted
}

// NewSnapshot returns a snapshot of a state.
func NewSnapshot(s *aggregate.State) *Snapshot {
	x := &Snapshot{head: s.Head(), values: map[aggregate.Kind]map[string][]byte{}, ids: map[aggregate.Kind][]string{}}
	set := func(k aggregate.Key, value []byte) {
		if x.values[k.Kind] == nil {
			x.values[k.Kind] = map[string][]byte{}
		}
		x.values[k.Kind][k.ID] = value
	}
	s.EachRecord(func(k aggregate.Key, value []byte) {
		set(k, value)
		for _, lead := range s.Leads(k) {
			set(lead, nil)
		}
		if k.Kind == aggregate.KindEffect {
			c := &s.Effect(events.EffectID(k.ID)).Prepared.Context
			set(aggregate.Key{Kind: aggregate.KindName, ID: strings.Join([]string{string(c.Tenant), string(c.RunID), string(c.CausalID)}, "\x00")}, []byte(k.ID))
		}
		if k.Kind == aggregate.KindCausal {
			set(aggregate.Key{Kind: aggregate.KindName, ID: k.ID}, value)
		}
	})
	for kind, values := range x.values {
		x.ids[kind] = slices.Sorted(maps.Keys(values))
	}
	return x
}

// At implements [aggregate.Snapshot].
func (x *Snapshot) At() (uint64, events.Digest) { return x.head.Seq, x.head.SHA256 }

// Record implements [aggregate.Snapshot].
func (x *Snapshot) Record(k aggregate.Key) ([]byte, error) {
	if err := x.beginRead(); err != nil {
		return nil, err
	}
	return x.values[k.Kind][k.ID], nil
}

// Rows implements [aggregate.Snapshot].
func (x *Snapshot) Rows(kind aggregate.Kind, from string, most int) (rows []aggregate.Row, _ error) {
	if err := x.beginRead(); err != nil {
		return nil, err
	}
	ids := x.ids[kind]
	first, _ := slices.BinarySearch(ids, from)
	for _, id := range ids[first:min(first+most, len(ids))] {
		rows = append(rows, aggregate.Row{ID: id, Value: x.values[kind][id]})
	}
	return rows, nil
}

func (x *Snapshot) beginRead() error {
	if x.BeforeRead == nil {
		return nil
	}
	return x.BeforeRead()
}
