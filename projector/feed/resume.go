package feed

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// errShortRead is returned when a read omits entries that the projection has already applied.
var errShortRead = errors.New("reading the log returned fewer entries than expected")

// tailMessagesToCompare is the number of messages at the end of the stream that are compared with
// the log. It is large enough to cover every message that a publisher could have had in flight when
// it crashed, plus a safety margin.
const tailMessagesToCompare = 2 * publishWindow

// resume verifies the last messages in the stream against the log, and returns a cursor that points
// to the next event to publish (invariants F2 and F3).
func (f *Feed) resume(ctx context.Context, stream jetstream.Stream) (cursor, error) {
	state, offset := stream.CachedInfo().State, OffsetOf(stream.CachedInfo())
	switch {
	case state.LastSeq == offset:
		return cursor{ordinal: 1, seq: 1}, nil
	case state.LastSeq < offset:
		return cursor{}, errMismatch
	}
	first, last := max(state.FirstSeq, offset+1)-offset, state.LastSeq-offset
	if err := f.awaitLogEvents(ctx, last); err != nil {
		return cursor{}, err
	}
	if last >= tailMessagesToCompare {
		first = max(first, last-tailMessagesToCompare+1)
	}
	at, err := f.findCursor(ctx, first, last)
	if err != nil || state.Msgs == 0 {
		return at, err
	}
	return f.compareWithLog(ctx, stream, at, last)
}

// awaitLogEvents blocks until this node has read the event with the ordinal of the stream's last
// message. Seeing fewer events does not prove a mismatch, because another node may have
// written both the log and the stream, and this node may simply be lagging.
func (f *Feed) awaitLogEvents(ctx context.Context, last uint64) error {
	timeout := time.NewTimer(2 * f.cfg.Wait)
	defer timeout.Stop()
	tick := time.NewTicker(minPause / 4)
	defer tick.Stop()
	for f.cfg.End().Events < last {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-timeout.C:
			return f.diagnoseShortLog(ctx, last)
		case <-tick.C:
		}
	}
	return nil
}

// diagnoseShortLog determines why the log appears to have fewer events than the stream has
// messages. It returns [errMismatch] only if it can prove that the stream's newest event does not
// match this log.
func (f *Feed) diagnoseShortLog(ctx context.Context, last uint64) error {
	end, err := f.log.Last(ctx)
	if err != nil {
		return fmt.Errorf("cannot determine the end of the log: %w", err)
	}
	switch now := f.cfg.End(); {
	case now.Events >= last:
		return nil
	case now.Seq < end:
		return fmt.Errorf("only %d of the log's %d entries have been read so far", now.Seq, end)
	}
	at, entry, err := Newest(ctx, f.js)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return errMismatch
	}
	if err != nil {
		return err
	}
	e, err := eventlog.Seen(ctx, f.log, at.Seq)
	switch {
	case errors.Is(err, eventlog.ErrUntrusted) && !errors.Is(err, events.ErrNewer), err == nil && e.SHA256 != entry:
		return errMismatch
	case err != nil:
		return fmt.Errorf("cannot determine the end of the log: %w", err)
	case f.cfg.End().Seq >= at.Seq:
		// the event has a different sequence number in the stream than the log implies
		return errMismatch
	}
	return fmt.Errorf("still reading the log; entry %d has not been reached yet", at.Seq)
}

// findCursor returns the cursor for the event with the given ordinal. It counts
// backward from the end of the log, so the number of entries that it reads is proportional to the
// feed's lag.
//
// The `last` argument is the ordinal of the feed's last message. If the feed already
// contains all archived events, the search stops where the archived part of the log ends.
func (f *Feed) findCursor(ctx context.Context, ordinal, last uint64) (cursor, error) {
	end := f.cfg.End()
	if ordinal > end.Events {
		return cursor{ordinal: ordinal, seq: end.Seq + 1}, nil
	}
	for end.Seq > 0 {
		if end.Seq == end.Archived && end.Events <= last {
			return cursor{ordinal: end.Events + 1, seq: end.Seq + 1}, nil
		}
		from := max(end.Seq, entriesPerRead) - entriesPerRead + 1
		if end.Seq > end.Archived {
			from = max(from, end.Archived+1)
		}
		sizes, err := f.eventCounts(ctx, from, end.Seq)
		if err != nil {
			return cursor{}, err
		}
		for ; len(sizes) > 0; sizes = sizes[:len(sizes)-1] {
			before := end.Events - sizes[len(sizes)-1]
			if before < ordinal {
				return cursor{ordinal: ordinal, seq: end.Seq, index: int(ordinal - before - 1)}, nil
			}
			end.Seq, end.Events = end.Seq-1, before
		}
	}
	return cursor{}, fmt.Errorf("event %d is not in the log", ordinal)
}

// eventCounts returns the number of events in each entry of a range. It loops because a read may
// return fewer entries than requested.
func (f *Feed) eventCounts(ctx context.Context, from, to uint64) (sizes []uint64, err error) {
	for next := from; next <= to; {
		entries, err := f.log.Read(ctx, next, int(to-next+1))
		if err != nil {
			return nil, err
		}
		if len(entries) == 0 {
			return nil, errShortRead
		}
		for i := range entries {
			sizes = append(sizes, uint64(len(entries[i].Events)))
		}
		next += uint64(len(entries))
	}
	return sizes, nil
}

// compareWithLog checks that the stream's messages match the log, from the cursor up to and
// including the ordinal `last`. It returns a cursor that points to the following event.
func (f *Feed) compareWithLog(ctx context.Context, stream jetstream.Stream, at cursor, last uint64) (cursor, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*f.cfg.Wait)
	defer cancel()
	offset := OffsetOf(stream.CachedInfo())
	if _, err := beside.AtLeader(ctx, f.js, wire.FeedStream, beside.Request{Seq: offset + last}); errors.Is(err, jetstream.ErrMsgNotFound) {
		return at, f.diagnoseMissingMessage(ctx, offset+last)
	}
	consumer, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{
		NamePrefix:    "_check-" + rand.Text(), // auditors cannot use a consumer whose name begins with "_"
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: offset + at.ordinal})
	if err != nil {
		return at, fmt.Errorf("cannot read the most recent messages in the feed: %w", err)
	}
	messages, err := consumer.Messages()
	if err != nil {
		return at, fmt.Errorf("cannot read the most recent messages in the feed: %w", err)
	}
	defer messages.Stop()
	var entries []events.Stored
	want := newMessageBuilder()
	for at.ordinal <= last {
		if len(entries) == 0 {
			if entries, err = f.log.Read(ctx, at.seq, entriesPerRead); err != nil {
				return at, err
			}
			if len(entries) == 0 {
				return at, errShortRead
			}
		}
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return at, fmt.Errorf("cannot read the most recent messages in the feed: %w", err)
		}
		meta, err := m.Metadata()
		if err != nil {
			return at, fmt.Errorf("cannot read the most recent messages in the feed: %w", err)
		}
		if meta.Sequence.Stream != offset+at.ordinal {
			return at, f.diagnoseMissingMessage(ctx, offset+at.ordinal)
		}
		if !messageMatches(want.build(&entries[0], at.index), m.Subject(), m.Headers(), m.Data()) {
			return at, errMismatch
		}
		at.ordinal++
		at.index++
		if at.index == len(entries[0].Events) {
			at.seq, at.index, entries = at.seq+1, 0, entries[1:]
		}
	}
	return at, nil
}

// diagnoseMissingMessage determines why a message is missing from the stream. It returns
// [errResync] if the stream's retention limits may have dropped the message, and [errMismatch]
// otherwise.
func (f *Feed) diagnoseMissingMessage(ctx context.Context, number uint64) error {
	stream, err := f.js.Stream(ctx, wire.FeedStream)
	if err != nil || stream.CachedInfo().State.FirstSeq > number {
		return errResync
	}
	return errMismatch
}

// messageMatches reports whether a stored message matches want. It ignores extra headers, such as
// trace headers.
func messageMatches(want *nats.Msg, subject string, header nats.Header, body []byte) bool {
	for name, values := range want.Header {
		if !slices.Equal(values, header[name]) {
			return false
		}
	}
	return want.Subject == subject && bytes.Equal(want.Data, body)
}
