package trust

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/marks"
)

// Whatever else is wrong, a node with any reason not to write has a verdict, and a conflict never has
// a remedy that would hide it (invariants T2 and T3).
func TestEveryCombinationOfEvidence(t *testing.T) {
	backup := marks.Mark{Kind: marks.Backup, Location: "s3://bucket", Seq: 9}
	stops := []func(*Evidence){
		func(e *Evidence) { e.Conflicts = []marks.Conflict{{Mark: backup, Ahead: true}} },
		func(e *Evidence) {
			e.LostDecisions = []marks.Conflict{{Mark: marks.Mark{Kind: marks.Projection}, Ahead: true}}
		},
		func(e *Evidence) { e.Fault = NewDistrustError(3, "missing") },
		func(e *Evidence) { e.Fault = ErrStreamRecreated },
		func(e *Evidence) { e.Fault = ErrRestartNeeded },
		func(e *Evidence) { e.AnchorErr = errForeignAnchor },
		func(e *Evidence) { e.IsRestoring = true },
		func(e *Evidence) { e.Unread = []Unread{{Mark: backup, Err: io.EOF}} },
		func(e *Evidence) { e.Place.Gap = UnconfirmedGap },
		func(e *Evidence) { e.Place.Mismatch = "moved" },
	}
	all := append(slices.Clip(stops), func(e *Evidence) { e.IsShared = true }, func(e *Evidence) { e.Backup = backup })
	for set := range 1 << len(all) {
		e := Evidence{Commands: Commands{dir: "data", recover: []string{"effectd", "recover"}}}
		for i, add := range all {
			if set&(1<<i) != 0 {
				add(&e)
			}
		}
		v := Judge(&e)
		if want := set%(1<<len(stops)) == 0; v.MayWrite() != want || !strings.Contains(v.Reason, v.Remedy) {
			t.Fatalf("Judge(%+v) = %+v, want MayWrite = %v and a reason that includes the remedy", e, v, want)
		}
		if len(e.AllConflicts()) > 0 && !strings.HasPrefix(v.Remedy, "effectd recover") {
			t.Fatalf("Judge(%+v) has the remedy %q, want recover", e, v.Remedy)
		}
		if e.isBackupAhead() && e.AnchorErr == nil && strings.Contains(v.Remedy, "--accept-loss") {
			t.Fatalf("Judge(%+v) has the remedy %q, want no loss, because the backup is complete", e, v.Remedy)
		}
	}
}

// The advice for a missing stream on external servers begins with their configuration, whether or not
// the node has looked the stream up.
func TestMissingStreamSuspectsTheAccountFirst(t *testing.T) {
	missing := NewDistrustError(0, "stream EFFECTS is missing")
	for _, c := range []struct {
		evidence Evidence
		want     bool
	}{
		{Evidence{Facts: Facts{IsShared: true, Fault: missing}, IsStreamMissing: true}, true},
		{Evidence{Facts: Facts{IsShared: true, Fault: missing}}, true},
		{Evidence{Facts: Facts{Fault: missing}, IsStreamMissing: true}, false},
		{Evidence{Facts: Facts{IsShared: true, Fault: NewDistrustError(3, "altered")}}, false},
	} {
		reason := Judge(&c.evidence).Reason
		if got := strings.HasPrefix(reason, c.evidence.Fault.Error()+"; "+adviceFindStream); got != c.want {
			t.Errorf("reason %q begins with the account = %v, want %v", reason, got, c.want)
		}
	}
}

// Only a confirmation of a gap that includes a loss stands for the confirmation of that loss.
func TestConfirmationMustIncludeTheLoss(t *testing.T) {
	for _, c := range []struct {
		gap  *aggregate.Gap
		want bool
	}{
		{nil, false},
		{&aggregate.Gap{From: 5, Since: 9, Confirmed: true}, true},
		{&aggregate.Gap{From: 5, Since: 9}, false},
		{&aggregate.Gap{From: 6, Since: 9, Confirmed: true}, false},
		{&aggregate.Gap{From: 1, Since: 5, Confirmed: true}, false},
		{&aggregate.Gap{From: 10, Before: &aggregate.Gap{From: 4, Since: 9, Confirmed: true}}, true},
	} {
		if got := confirmsLoss(aggregate.Head{Gap: c.gap}, 5); got != c.want {
			t.Errorf("confirmsLoss(%+v, 5) = %v, want %v", c.gap, got, c.want)
		}
	}
}
