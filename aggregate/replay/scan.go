package replay

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
)

// A ReadFunc returns up to `limit` consecutive entries of a log.
type ReadFunc func(from uint64, limit int) ([]events.Stored, error)

// scanBatch is the number of entries that a search reads at a time.
const scanBatch = 128

// between returns all entries from first to last.
func (read ReadFunc) between(first, last uint64) (all []events.Stored, err error) {
	for next := first; next <= last; next = first + uint64(len(all)) {
		entries, err := read(next, int(last-next+1))
		if err != nil {
			return nil, err
		}
		if len(entries) == 0 {
			return nil, fmt.Errorf("the log ends before entry %d", next)
		}
		all = append(all, entries...)
	}
	return all, nil
}

// firstAt returns the first entry that was written at or after a time, or last+1. An unreadable part of the
// log, such as an old archive, matters only if it may contain that entry.
func (read ReadFunc) firstAt(at events.Instant, last uint64) (uint64, error) {
	seq, err := read.bisect(at, last, true)
	if err != nil {
		return read.bisect(at, last, false)
	}
	return seq, nil
}

// bisect assumes that unreadable entries are all earlier than the time, or all later. It fails unless it
// has read the entries on both sides of the result.
func (read ReadFunc) bisect(at events.Instant, last uint64, isUnreadableEarlier bool) (uint64, error) {
	low, high := uint64(1), last+1
	var lowErr, highErr error
	for low < high {
		middle := low + (high-low)/2
		entries, err := read.between(middle, middle)
		isEarlier := isUnreadableEarlier
		if err == nil {
			isEarlier = entries[0].Time < at
		}
		if isEarlier {
			low, lowErr = middle+1, err
		} else {
			high, highErr = middle, err
		}
	}
	return low, cmp.Or(lowErr, highErr)
}

// Resolve returns the position of the last event up to a point, in a log that ends with entry `last`. It
// returns a *[BeyondError] for a position that does not exist.
func (read ReadFunc) Resolve(p Point, last uint64) (events.Position, error) {
	seq := last
	switch p.kind {
	case pointAtTime:
		next, err := read.firstAt(p.at+1, last)
		if err != nil {
			return events.Position{}, err
		}
		seq = next - 1
	case pointAtPosition:
		seq = p.seq
	case pointAtEnd:
	}
	if seq > last {
		return events.Position{}, &BeyondError{fmt.Sprintf("position %s does not exist, because the log ends with entry %d", p, last)}
	}
	if seq == 0 {
		return events.Position{}, nil
	}
	entries, err := read.between(seq, seq)
	if err != nil {
		return events.Position{}, err
	}
	end := events.Position{Seq: seq, Index: len(entries[0].Events) - 1}
	if p.kind != pointAtPosition || p.index == wholeEntry {
		return end, nil
	}
	if p.index > end.Index {
		return events.Position{}, &BeyondError{fmt.Sprintf("position %s does not exist, because entry %d ends with event %s", p, seq, end)}
	}
	return events.Position{Seq: seq, Index: p.index}, nil
}

// Start returns the position of the first event at or after a point, which may not exist yet.
func (read ReadFunc) Start(p Point, last uint64) (events.Position, error) {
	switch p.kind {
	case pointAtTime:
		seq, err := read.firstAt(p.at, last)
		return events.Position{Seq: seq}, err
	case pointAtEnd:
		return events.Position{Seq: last + 1}, nil
	case pointAtPosition:
	}
	if p.seq == 0 {
		return events.Position{Seq: 1}, nil
	}
	return events.Position{Seq: p.seq, Index: max(p.index, 0)}, nil
}

// A revisionScanner finds earlier revisions in a log that has no index. It has read the entries up to
// head, and those from tail to end. Most rules date from the beginning of a log or from its recent
// past, so it extends both parts.
type revisionScanner struct {
	head, tail, end uint64
	isHeadStuck     bool                  // an old entry is unreadable, which may not matter
	found           map[string][]revision // by topic, in log order
}

type revision struct {
	at     events.Position
	number int64
}

func (r revision) compare(at events.Position) int {
	switch {
	case r.at.Less(at):
		return -1
	case at.Less(r.at):
		return 1
	}
	return 0
}

// follow adds the entry that the reader has reached.
func (s *revisionScanner) follow(e *events.Stored) {
	if s.found == nil || e.Seq != s.end+1 {
		*s = revisionScanner{tail: e.Seq, found: map[string][]revision{}}
	}
	s.end = e.Seq
	s.add(e)
}

func (s *revisionScanner) add(e *events.Stored) {
	for i := range e.Events {
		if topic, number := revisionOf(&e.Events[i]); topic != "" {
			at := events.Position{Seq: e.Seq, Index: i}
			n, _ := slices.BinarySearchFunc(s.found[topic], at, revision.compare)
			s.found[topic] = slices.Insert(s.found[topic], n, revision{at, number})
		}
	}
}

// previous returns the revision that precedes the given one, or nil.
func (s *revisionScanner) previous(read ReadFunc, topic string, next revision) (*Record, error) {
	for {
		n, _ := slices.BinarySearchFunc(s.found[topic], next.at, revision.compare)
		isComplete := s.head+1 >= s.tail || next.at.Seq <= s.head
		if n == 0 && isComplete {
			return nil, nil
		}
		if n > 0 {
			if old := s.found[topic][n-1]; isComplete || old.at.Seq >= s.tail || old.number == next.number-1 {
				return readRecord(read, old.at)
			}
		}
		if err := s.extend(read); err != nil {
			return nil, err
		}
	}
}

// extend reads one more batch, for the part that is due.
func (s *revisionScanner) extend(read ReadFunc) error {
	isHeadDue := !s.isHeadStuck && s.head <= s.end+1-s.tail
	size := min(scanBatch, s.tail-1-s.head)
	first := s.tail - size
	if isHeadDue {
		first = s.head + 1
	}
	entries, err := read.between(first, first+size-1)
	switch {
	case err != nil && isHeadDue:
		s.isHeadStuck = true
	case err != nil:
		return err
	case isHeadDue:
		s.head += size
	default:
		s.tail = first
	}
	for i := range entries {
		s.add(&entries[i])
	}
	return nil
}

func readRecord(read ReadFunc, at events.Position) (*Record, error) {
	entries, err := read.between(at.Seq, at.Seq)
	if err != nil {
		return nil, err
	}
	r := RecordOf(&entries[0], at.Index)
	return &r, nil
}
