package aggregate

import (
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// RecordArchived is the command that records a new archive segment. It is a no-op if the segment is
// the one that was recorded most recently.
type RecordArchived struct{ Segment events.Archived }

// ArchiveUnsupported returns the error that is reported when archiving is requested for a log whose
// format is older than 3.
func ArchiveUnsupported() *wire.Error {
	return wire.NewError(wire.Unsupported, "archiving requires log format 3; once every node is running this version, run "+
		"effectd ledger upgrade")
}

func (c RecordArchived) decide(t *draft) *wire.Error {
	s, newest := c.Segment, t.s.head.Archived
	switch {
	case t.s.Format() < 3:
		return ArchiveUnsupported()
	case !events.ValidDigest(string(s.LastSHA256)) || !events.ValidDigest(string(s.ManifestSHA256)):
		return wire.NewError(wire.InvalidRequest, "the archive segment has an invalid digest")
	case s.ManifestSHA256 == newest.ManifestSHA256:
		t.d.Repeat = true
		return nil
	case s.First != newest.Last+1 || s.Last < s.First || s.Last > t.s.head.Seq:
		return wire.NewError(wire.IllegalTransition, fmt.Sprintf(
			"cannot record entries %d to %d as archived: the archive ends at entry %d, and the log ends at "+
				"entry %d",
			s.First, s.Last, newest.Last, t.s.head.Seq))
	}
	t.emit(systemSubject, s)
	return nil
}
