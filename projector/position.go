package projector

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/events"
)

// positionsByEffect collects the log positions of each effect's events within one batch. They are
// stored as one row per effect, with the first position in the key and the rest in the value.
type positionsByEffect map[events.EffectID]*positionList

type positionList struct {
	first, last events.Position
	// the positions after the first, each encoded as a sequence delta and an event index
	others []byte
}

func (p positionsByEffect) add(id events.EffectID, at events.Position) {
	of := p[id]
	if of == nil {
		p[id] = &positionList{first: at, last: at}
		return
	}
	of.others = binary.AppendUvarint(binary.AppendUvarint(of.others, at.Seq-of.last.Seq), uint64(at.Index))
	of.last = at
}

// store adds one row of positions per effect to b.
func (p positionsByEffect) store(b *pebble.Batch) error {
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
	at, err := parsePositionKey(rest)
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
