package events

import "fmt"

// OpenEvent decodes a single stored event. It applies the same strict checks as [Open].
func OpenEvent(body []byte) (Event, error) {
	s, err := Open(SealEncoded(Entry{V: NewestLogFormat, Prev: ZeroDigest, Time: 1}, [][]byte{body}).Body)
	if err != nil {
		return Event{}, err
	}
	if len(s.Events) != 1 {
		return Event{}, fmt.Errorf("%w: expected exactly one event", ErrCorrupt)
	}
	return s.Events[0], nil
}
