package doctor

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/wire"
)

// A queue that is off because the ledger is untrusted does not lead to a hint about effectd init.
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

// A blocked feed is a warning with its reason. Lag is not a warning.
func TestBlockedFeedIsWarning(t *testing.T) {
	t.Parallel()
	if d := checkFeed(&wire.Feed{Behind: 5, Reason: "why"}); d.Verdict != "warning" || !strings.Contains(d.Says, "5 events behind: why") {
		t.Errorf("%+v", d)
	}
	if d := checkFeed(&wire.Feed{Behind: 5}); d.Verdict != "ok" {
		t.Errorf("%+v", d)
	}
}

// Failing sends do not recover automatically, so they get their own next step.
func TestFailingSendsNameTheRetry(t *testing.T) {
	t.Parallel()
	d := troubleDiagnosis("charge: why; " + words.AfterFailingSends)
	if d.Verdict != Fault || d.Says != "charge: why" || !strings.Contains(d.Do, "submit --retry") || strings.Contains(d.Do, "automatically") {
		t.Errorf("%+v", d)
	}
}
