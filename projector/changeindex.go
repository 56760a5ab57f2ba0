package projector

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file maintains the index of effects by producer and last change (invariant P12).

// A change is an event of an effect. Collection and shredding are not changes, and leave the effect's
// position as it is.
type change struct {
	effect events.EffectID
	at     events.Position
	time   events.Instant // zero if the change was read from the store
}

type ownedChange struct {
	producer aggregate.Caller
	change
}

// appendChanges appends the changes in entry e, given the state after it. Of consecutive events of
// one effect, only the last is appended.
func appendChanges(to []ownedChange, s *aggregate.State, e *events.Stored) []ownedChange {
	for i := range e.Events {
		ev := &e.Events[i]
		isOvertaken := i+1 < len(e.Events) && changedEffect(&e.Events[i+1]) == ev.EffectID
		if changedEffect(ev) == "" || isOvertaken {
			continue
		}
		producer := aggregate.Caller{Tenant: ev.Tenant}
		if live := s.Effect(ev.EffectID); live != nil {
			producer.Principal = live.Principal
		} else if collected := s.Causal(ev.Tenant, ev.RunID, ev.CausalID); collected != nil {
			producer.Principal = collected.Principal
		} else {
			continue // `effectd verify` reports an event without an effect
		}
		to = append(to, ownedChange{producer, change{ev.EffectID, events.Position{Seq: e.Seq, Index: i}, e.Time}})
	}
	return to
}

// changedEffect returns the effect that an event changes, or "".
func changedEffect(ev *events.Event) events.EffectID {
	if ev.Type == events.TypePayloadShredded {
		return ""
	}
	return ev.EffectID
}

func changePrefix(c aggregate.Caller) []byte {
	return makeKey(tableChange, string(c.Tenant), string(c.Principal))
}

func changeKey(c aggregate.Caller, at events.Position) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(changePrefix(c), at.Seq), uint32(at.Index))
}

// writeChanges moves the row of each changed effect to its last change. `from` is the state that
// the stored rows reflect.
func (p *Projection) writeChanges(rows pebble.Reader, b *pebble.Batch, from *aggregate.State) error {
	for id, c := range p.lastChanges {
		var former []events.Position
		if claim, isKnown := p.claims[id]; isKnown {
			former = []events.Position{claim.effect.Position}
		} else if _, fresh := p.fresh[id]; !fresh {
			var err error
			if former, err = findChangeRow(rows, from, id); err != nil {
				return err
			}
		}
		for _, at := range former {
			if err := b.Delete(changeKey(c.producer, at), nil); err != nil {
				return err
			}
		}
		if err := b.Set(changeKey(c.producer, c.at), []byte(id), nil); err != nil {
			return err
		}
	}
	return nil
}

// findChangeRow returns positions that include the one of an effect's row. A collected effect has
// no record of its last change, so the result is then the positions of all its events.
func findChangeRow(rows pebble.Reader, s *aggregate.State, id events.EffectID) (candidates []events.Position, err error) {
	if e := s.Effect(id); e != nil {
		return []events.Position{e.Position}, nil
	}
	err = scan(rows, positionPrefix(id), func(rest, value []byte) error {
		all, err := decodePositions(rest, value)
		candidates = append(candidates, all...)
		return err
	})
	return candidates, err
}

// changeList contains a producer's changes after some position, oldest first. It includes the last
// change of every effect, and may include earlier ones.
type changeList struct {
	state   *aggregate.State
	changes []change
	isCut   bool // further changes follow in the state
}

// changesAfter returns a producer's changes after a position. It reads at most limit rows, and none
// if the changes are still in memory.
func (p *Projection) changesAfter(c aggregate.Caller, after events.Position, limit int) (changeList, error) {
	state := p.State()
	if changes, ok := p.recent.between(c, after, state.Head().Last); ok {
		return changeList{state: state, changes: changes}, nil
	}
	var list changeList
	err := p.withSnapshot(func(s snapshot) (err error) {
		list.state = s.state
		prefix := changePrefix(c)
		it, err := s.rows.NewIter(&pebble.IterOptions{LowerBound: append(changeKey(c, after), 0), UpperBound: prefixEnd(prefix)})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, it.Error(), it.Close()) }()
		for list.isCut = it.First(); list.isCut && len(list.changes) < limit; list.isCut = it.Next() {
			id, err := it.ValueAndErr()
			if err != nil {
				return err
			}
			at, err := parsePositionKey(it.Key()[len(prefix):])
			if err != nil {
				return fmt.Errorf("%w: %w", pebble.ErrCorruption, err)
			}
			list.changes = append(list.changes, change{effect: events.EffectID(id), at: at})
		}
		return nil
	})
	return list, err
}

// digestOf returns the digest of an entry that has been applied.
func (p *Projection) digestOf(seq uint64) (d shortDigest, err error) {
	if head := p.State().Head(); head.Seq == seq {
		return shorten(head.SHA256), nil
	}
	if d, ok := p.recent.digestOf(seq); ok {
		return d, nil
	}
	err = p.withSnapshot(func(s snapshot) error {
		_, d, err = readEntryRow(s.rows, seq)
		return err
	})
	return d, err
}

// checkChangeRows verifies that every live effect has its row.
func checkChangeRows(db pebble.Reader, s *aggregate.State) (err error) {
	s.EachEffect(func(e *aggregate.Effect) bool {
		_, err = get(db, changeKey(aggregate.Caller{Tenant: e.Tenant, Principal: e.Principal}, e.Position))
		return err == nil
	})
	if err != nil {
		return fmt.Errorf("read the index of changes: %w", err)
	}
	return nil
}
