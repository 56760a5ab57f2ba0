package home

import (
	"testing"

	"github.com/effectd/effectd/events"
)

// If a data directory turns up on another machine, such as a new container, the owner must confirm
// its location. Setting `place` avoids the confirmation if the files are the originals, but not if
// they are copies (invariant H8).
func TestOtherMachineNeedsConfirmation(t *testing.T) {
	was := Place{V: 1, NodeID: "n", Machine: "one", Path: "/data", Born: 7}
	for _, c := range []struct {
		about         string
		machine       string
		born          int64
		asks, namable bool
	}{
		{"the same machine", "one", 7, false, true},
		{"a new container", "two", 7, true, true},
		{"a container without an id", "", 7, false, true},
		{"a copy on another machine", "two", 8, true, false},
		{"a file system without creation times", "two", 0, true, false},
	} {
		is := was
		is.Machine, is.Born = events.Digest(c.machine), c.born
		if apart := was.describeDifference(is); (apart != "") != c.asks || was.Namable(is) != c.namable {
			t.Errorf("%s: %q, a name is enough: %v", c.about, apart, was.Namable(is))
		}
	}
}
