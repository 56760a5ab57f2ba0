package projector

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/events"
)

// positions collects each effect's event positions within a batch. An effect's positions share one
// row, with the first position in the key and the rest in the value.
type positions map[events.EffectID]*positionList

type positionList struct {
	first, last events.Position
	others      []byte // the later positions, each as a sequence delta and an index
}

func (p positions) add(id events.EffectID, at events.Position) {
	of := p[id]
	if of == nil {
		p[id] = &positionList{first: at, last: at}
		return
	}
	of.others = binary.AppendUvarint(binary.AppendUvarint(of.others, at.Seq-of.last.Seq), uint64(at.Index))
	of.last = at
}

// store adds the rows to a batch.
func (p positions) store(b *pebble.Batch) error {
	for id, of := range p {
		if err := b.Set(positionKey(id, of.first), of.others, nil); err != nil {
			return err
		}
	}
	return nil
}

// decodePositions decodes a row's positions from its value and from the part of its key that
// follows [positionPrefix].
func decodePositions(rest, value []byte) ([]events.Position, error) {
	at, err := positionOf(rest)
	all := []events.Position{at}
	for len(value) > 0 && err == nil {
		distance, n := binary.Uvarint(value)
		index, m := binary.Uvarint(value[max(n, 0):])
		if n <= 0 || m <= 0 {
			return nil, errMalformedName
		}
		value = value[n+m:]
		at = events.Position{Seq: at.Seq + distance, Index: int(index)}
		all = append(all, at)
	}
	return all, err
}
