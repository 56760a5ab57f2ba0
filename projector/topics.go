package projector

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
)

// topicPrefix begins with the format version's byte, because version 0.6.0 ignores such rows.
func topicPrefix(topic string) []byte { return append([]byte{tableFormat}, makeKey('t', topic)...) }

func topicKey(topic string, at events.Position) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(topicPrefix(topic), at.Seq), uint32(at.Index))
}

// writeTopicRows adds a row to b for each of the events' [replay.Topics]. These rows are completed together
// with the index of exposed fields (invariant P15).
func writeTopicRows(b *pebble.Batch, entries []events.Stored) (err error) {
	for i := range entries {
		for j := range entries[i].Events {
			for _, topic := range replay.Topics(&entries[i].Events[j]) {
				err = errors.Join(err, b.Set(topicKey(topic, events.Position{Seq: entries[i].Seq, Index: j}), nil, nil))
			}
		}
	}
	return err
}

var errUnindexed = errors.New("the node is still indexing earlier entries")

// Lookup finds the events that are not routine without reading the rest of the log. It checks no
// permissions.
func (q *Queries) Lookup(ctx context.Context) replay.Lookup {
	return func(topic string, after, before events.Position) (*replay.Record, error) {
		var at events.Position
		err := q.projection.withSnapshot(func(s snapshot) error {
			prefix := topicPrefix(topic)
			it, err := s.rows.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: topicKey(topic, before)})
			if err != nil {
				return err
			}
			if it.Last() {
				at, err = parsePositionKey(it.Key()[len(prefix):])
			}
			if max(at.Seq, after.Seq) < s.lastUnindexed { // a newer event may lack its row
				err = errUnindexed
			}
			return errors.Join(err, it.Error(), it.Close())
		})
		if err != nil || !after.Less(at) {
			return nil, err
		}
		found, _, err := q.readRecord(ctx, at)
		return found, err
	}
}
