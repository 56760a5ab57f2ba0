package feed

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/effectd/effectd/events/eventlog"
)

// A startSearch walks the log backward to the first event of a new stream (invariant F7). It is kept
// after an error, so that the retries during an outage of the archive do not read the log again.
type startSearch struct {
	start    cursor       // the oldest event that is known to fit
	unread   eventlog.Tip // the newest entry that has not been measured; zero once start is final
	bytes    int64        // the size of the messages from start on
	archived uint64
}

// findStart returns the oldest event from which on the log fits the stream's size limit. If even the
// newest event exceeds that limit, it returns that event.
func (f *Feed) findStart(ctx context.Context) (cursor, error) {
	if f.cfg.MaxBytes <= 0 {
		return cursor{ordinal: 1, seq: 1}, nil
	}
	if f.search == nil {
		end := f.cfg.End()
		f.search = &startSearch{start: cursor{ordinal: end.Events + 1, seq: end.Seq + 1},
			unread: eventlog.Tip{Seq: end.Seq, SHA256: end.SHA256}, archived: end.Archived}
	}
	for s := f.search; s.unread.Seq > 0; {
		forgotten := f.cfg.Forgotten()
		err := f.measureEntries(ctx, s, s.batchStart(forgotten))
		if s.unread.Seq <= forgotten && errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err != nil {
			return cursor{}, err
		}
	}
	return f.search.start, nil
}

// batchStart returns the first of the entries to measure next. A batch does not reach into the archive
// or into its forgotten part, which may be neither readable nor needed.
func (s *startSearch) batchStart(forgotten uint64) uint64 {
	from := max(s.unread.Seq, entriesPerRead) - entriesPerRead + 1
	for _, boundary := range []uint64{s.archived, forgotten} {
		if boundary < s.unread.Seq {
			from = max(from, boundary+1)
		}
	}
	return from
}

// measureEntries continues a search down to an entry. After an error, the search is unchanged.
func (f *Feed) measureEntries(ctx context.Context, s *startSearch, from uint64) error {
	type message struct {
		at   cursor // without its ordinal
		size int64
	}
	var messages []message
	var before eventlog.Tip
	builder := newMessageBuilder()
	// The headers that depend on the publisher's state count with their least size, so no event that
	// fits is left out. The server drops the few that do not.
	builder.lastSeq[0] = "0"
	for next := from; next <= s.unread.Seq; {
		entries, err := eventlog.Since(ctx, f.log, next, s.unread, int(s.unread.Seq-next+1))
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			return errShortRead
		}
		if next == from {
			before = eventlog.Tip{Seq: from - 1, SHA256: entries[0].Prev}
		}
		for n := range entries {
			for i := range entries[n].Events {
				builder.setEvent(&entries[n], i)
				messages = append(messages, message{cursor{seq: entries[n].Seq, index: i}, builder.storedSize(f.cfg.Frames != nil)})
			}
		}
		next += uint64(len(entries))
	}
	f.measured.Add(s.unread.Seq - before.Seq)
	s.unread = before
	for _, m := range slices.Backward(messages) {
		if s.bytes > 0 && s.bytes+m.size > f.cfg.MaxBytes {
			s.unread = eventlog.Tip{}
			break
		}
		m.at.ordinal = s.start.ordinal - 1
		s.start, s.bytes = m.at, s.bytes+m.size
	}
	return nil
}
