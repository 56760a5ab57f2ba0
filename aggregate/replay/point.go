package replay

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/events"
)

// A Point is a location in the log at which replay stops: after an event, after an entry or at a
// given time. The zero Point is the end of the log.
type Point struct {
	kind  pointKind
	seq   uint64 // 0 means before the first entry
	index int    // an event index, or wholeEntry
	at    events.Instant
}

type pointKind int

const (
	pointAtEnd pointKind = iota
	pointAtPosition
	pointAtTime
)

const wholeEntry = -1

// At returns the point just after the event at position p.
func At(p events.Position) Point { return Point{kind: pointAtPosition, seq: p.Seq, index: p.Index} }

// Behind returns the point just after the last event of entry `seq`. Behind(0) is the point before
// the first entry.
func Behind(seq uint64) Point { return Point{kind: pointAtPosition, seq: seq, index: wholeEntry} }

// AsOf returns the point just after the last entry that was written at or before the given time.
func AsOf(at events.Instant) Point { return Point{kind: pointAtTime, at: at} }

// ParsePoint parses a point. The text can be an entry number ("SEQ"), which includes that whole
// entry, an event position ("SEQ.INDEX"), a date, or an RFC 3339 time. The empty string means the
// end of the log.
func ParsePoint(text string) (Point, error) {
	if text == "" {
		return Point{}, nil
	}
	if p, err := events.ParsePosition(text); err == nil {
		if !strings.Contains(text, ".") {
			return Behind(p.Seq), nil
		}
		return At(p), nil
	}
	at, err := events.ParseTime(text)
	if err != nil {
		return Point{}, errors.New("must be a log position such as 1042 or 1042.3, a date, or an RFC 3339 time")
	}
	return AsOf(at), nil
}

func (p Point) String() string {
	switch {
	case p.kind == pointAtTime:
		return p.at.String()
	case p.kind == pointAtEnd:
		return "the end"
	case p.index == wholeEntry:
		return fmt.Sprint(p.seq)
	}
	return events.Position{Seq: p.seq, Index: p.index}.String()
}

// Entry returns the sequence number of the point's entry, or 0 if the point is a time or the end of
// the log.
func (p Point) Entry() uint64 { return p.seq }

// Compare returns -1 if the entry is before the point, 0 if the entry is at or contains the point,
// and 1 if the entry is after the point. It always returns -1 if the point is the end of the log.
func (p Point) Compare(e *events.Stored) int {
	switch p.kind {
	case pointAtTime:
		return cmp.Compare(e.Time, p.at)
	case pointAtPosition:
		return cmp.Compare(e.Seq, p.seq)
	}
	return -1
}

// countEventsBefore returns the number of events in e that precede the point, and reports whether
// the point is reached after those events.
func (p Point) countEventsBefore(e *events.Stored) (n int, reached bool) {
	all := len(e.Events)
	switch {
	case p.kind == pointAtTime:
		if e.Time > p.at {
			return 0, true
		}
		return all, false
	case p.kind == pointAtEnd || e.Seq < p.seq:
		return all, false
	case e.Seq > p.seq:
		return 0, true
	case p.index == wholeEntry:
		return all, true
	}
	return p.index + 1, true
}
