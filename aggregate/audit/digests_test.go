package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// Entry recomputes an entry's digest instead of trusting the caller.
func TestEntryRecomputesDigest(t *testing.T) {
	first := rehearsal.New().Entries[0]
	first.SHA256 = events.ZeroDigest
	a := audit.New()
	a.Entry(first)
	if f := a.Report().First; f == nil || f.Code != audit.ChainBroken {
		t.Errorf("%+v", f)
	}
}
