package events

import (
	"fmt"
	"strconv"
	"strings"
)

// Position locates one event in the log by its entry's sequence number (from 1) and its index
// within the entry (from 0). It is written as "1042.3". The zero Position precedes every event and
// is written as "0.0".
type Position struct {
	Seq   uint64
	Index int
}

func (p Position) String() string { return string(p.appendText(make([]byte, 0, 32))) }

func (p Position) appendText(dst []byte) []byte {
	return strconv.AppendInt(append(strconv.AppendUint(dst, p.Seq, 10), '.'), int64(p.Index), 10)
}

// Less reports whether p precedes q in the log.
func (p Position) Less(q Position) bool {
	return p.Seq < q.Seq || p.Seq == q.Seq && p.Index < q.Index
}

// IsZero reports whether p is the zero Position, which precedes every event.
func (p Position) IsZero() bool { return p == Position{} }

// MarshalText formats p as "seq.index".
func (p Position) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText parses a position in the form "seq.index".
func (p *Position) UnmarshalText(b []byte) error {
	q, err := ParsePosition(string(b))
	if err == nil {
		*p = q
	}
	return err
}

// ParsePosition parses a position in the form "seq.index". It also accepts a bare "seq", which
// refers to the first event of that entry.
func ParsePosition(s string) (Position, error) {
	seq, index, dotted := strings.Cut(s, ".")
	if !dotted {
		index = "0"
	}
	n, err := strconv.ParseUint(seq, 10, 53)
	if err != nil {
		return Position{}, fmt.Errorf("position: must have the form SEQ.INDEX, such as 1042.3")
	}
	i, err := strconv.ParseUint(index, 10, 31)
	if err != nil {
		return Position{}, fmt.Errorf("position: must have the form SEQ.INDEX, such as 1042.3")
	}
	return Position{Seq: n, Index: int(i)}, nil
}
