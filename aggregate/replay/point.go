package replay

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/events"
)

// Point is where a fold stops: behind an event, behind an entry, or at a time. The
// zero Point is the end of the log.
type Point struct {
	kind  kind
	seq   uint64 // 0: before the first entry
	index int    // of an event; behind the whole entry: whole
	at    events.Instant
}

type kind int

const (
	end kind = iota
	position
	instant
)

const whole = -1

// At is the point behind an event.
func At(p events.Position) Point { return Point{kind: position, seq: p.Seq, index: p.Index} }

// Behind is the point behind a whole entry; 0 is before the first.
func Behind(seq uint64) Point { return Point{kind: position, seq: seq, index: whole} }

// AsOf is the point behind everything that was logged up to a time.
func AsOf(at events.Instant) Point { return Point{kind: instant, at: at} }

// ParsePoint reads "SEQ" (behind the whole entry), "SEQ.INDEX", a date or an RFC 3339
// time. The empty text is the end.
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
		return Point{}, errors.New("want a position such as 1042 or 1042.3, a date, or an RFC 3339 time")
	}
	return AsOf(at), nil
}

func (p Point) String() string {
	switch {
	case p.kind == instant:
		return p.at.String()
	case p.kind == end:
		return "the end"
	case p.index == whole:
		return fmt.Sprint(p.seq)
	}
	return events.Position{Seq: p.seq, Index: p.index}.String()
}

// Entry is the sequence of the entry that the point names; 0 for a time, and the end.
func (p Point) Entry() uint64 { return p.seq }

// Compare tells whether a whole entry lies before what the point names (−1), is that
// or holds it (0), or lies behind it (1). The end is behind every entry.
func (p Point) Compare(e *events.Stored) int {
	switch p.kind {
	case instant:
		return cmp.Compare(e.Time, p.at)
	case position:
		return cmp.Compare(e.Seq, p.seq)
	}
	return -1
}

// within is how many events of an entry are up to the point, and whether the point
// is reached with them.
func (p Point) within(e *events.Stored) (n int, reached bool) {
	all := len(e.Events)
	switch {
	case p.kind == instant:
		if e.Time > p.at {
			return 0, true
		}
		return all, false
	case p.kind == end || e.Seq < p.seq:
		return all, false
	case e.Seq > p.seq:
		return 0, true
	case p.index == whole:
		return all, true
	}
	return p.index + 1, true
}
