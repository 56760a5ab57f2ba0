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
		err := q.projection.withSnapshot(func(s snapshot) (err error) {
			at, err = findTopic(s.rows, s.lastUnindexed, topic, after, before)
			return err
		})
		if err != nil || !after.Less(at) {
			return nil, err
		}
		found, _, err := readRecord(ctx, q.log, at)
		return found, err
	}
}

// lookup is like [Queries.Lookup].
func (c *openedCheckpoint) lookup(ctx context.Context, l reader) replay.Lookup {
	return func(topic string, after, before events.Position) (*replay.Record, error) {
		unindexed, err := readUnindexed(c.readOnly, c.state.Seq())
		if err != nil {
			return nil, err
		}
		at, err := findTopic(c.readOnly, unindexed.newest(), topic, after, before)
		if err != nil || !after.Less(at) {
			return nil, err
		}
		found, _, err := readRecord(ctx, l, at)
		return found, err
	}
}

// findTopic returns the position of a topic's newest event that precedes `before`, or zero.
func findTopic(rows pebble.Reader, lastUnindexed uint64, topic string, after, before events.Position) (at events.Position, _ error) {
	prefix := topicPrefix(topic)
	it, err := rows.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: topicKey(topic, before)})
	if err != nil {
		return at, err
	}
	if it.Last() {
		at, err = parsePositionKey(it.Key()[len(prefix):])
	}
	if max(at.Seq, after.Seq) < lastUnindexed { // a newer event may lack its row
		err = errUnindexed
	}
	return at, errors.Join(err, it.Error(), it.Close())
}
