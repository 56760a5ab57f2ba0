package aggregate_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events/wire"
)

// A policy file with thousands of policies is accepted only in log format 3 or later, because older
// versions cannot read such a large policy.
func TestLargePolicyNeedsNewerFormat(t *testing.T) {
	var text strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&text, "permit (principal == Principal::\"main/p%d\", action == Action::\"commit\", resource);\n", i)
	}
	change := aggregate.ChangePolicy{Text: text.String() + rehearsal.Policy}
	wantRefusal(t, rehearsal.NewInFormat(2).Do(change), wire.Unsupported)
	w := rehearsal.New()
	mustSucceed(t, w.Do(change))
	mustSucceed(t, w.Do(submitCharge("c")))
	checkAudit(t, w)
}
