package doctor

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/wire"
)

// If the queue is disabled because the ledger is untrusted, the hint does not suggest `effectd
// init`.
func TestIntakeHintDependsOnTrust(t *testing.T) {
	t.Parallel()
	off := wire.Intake{Reason: "why"}
	if d := checkIntake(&off, false); strings.Contains(d.Do, "init") || d.Verdict != "warning" {
		t.Errorf("%+v", d)
	}
	if d := checkIntake(&off, true); !strings.Contains(d.Do, "init") {
		t.Errorf("%+v", d)
	}
}

// A blocked feed produces a warning that includes the reason. A feed that is merely lagging does
// not.
func TestBlockedFeedProducesWarning(t *testing.T) {
	t.Parallel()
	if d := checkFeed(&wire.Feed{Behind: 5, Reason: "why"}); d.Verdict != "warning" || !strings.Contains(d.Says, "5 events behind: why") {
		t.Errorf("%+v", d)
	}
	if d := checkFeed(&wire.Feed{Behind: 5}); d.Verdict != "ok" {
		t.Errorf("%+v", d)
	}
}

// Effects that failed to send are not retried automatically, so the diagnosis tells the user how to
// retry them.
func TestFailingSendsSuggestRetry(t *testing.T) {
	t.Parallel()
	d := diagnoseLedgerProblem("charge: why; " + words.AfterFailingSends)
	if d.Verdict != Fault || d.Says != "charge: why" || !strings.Contains(d.Do, "submit --retry") || strings.Contains(d.Do, "automatically") {
		t.Errorf("%+v", d)
	}
}
