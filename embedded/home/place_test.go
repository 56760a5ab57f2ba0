package home

import (
	"testing"

	"github.com/effectd/effectd/events"
)

// A directory on another machine asks, as in a new container; a name of its owner's is enough
// where the files are the same, and not for a copy (H8).
func TestPlaceOnAnotherMachine(t *testing.T) {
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
		{"a file system that keeps no births", "two", 0, true, false},
	} {
		is := was
		is.Machine, is.Born = events.Digest(c.machine), c.born
		if apart := was.difference(is); (apart != "") != c.asks || was.Namable(is) != c.namable {
			t.Errorf("%s: %q, a name is enough: %v", c.about, apart, was.Namable(is))
		}
	}
}
