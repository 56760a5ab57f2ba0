package attention

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/rehearsal"
)

func TestRequestThatWaitsForExactArithmeticIsExplained(t *testing.T) {
	w := rehearsal.NewInFormat1(rehearsal.Price)
	w.Upgrade()
	request := intake.Undecided{Caller: rehearsal.Producer, Operation: "price"}
	why, choices := (&builder{state: w.State}).explainStop(Stuck{Undecided: request, oldest: request})
	if !strings.Contains(strings.Join(why, "; "), "log format 1") || !strings.Contains(choices[0].Text, "increase the version") {
		t.Errorf("explanation = %q with %+v, want the arithmetic and a new version", why, choices)
	}
}
