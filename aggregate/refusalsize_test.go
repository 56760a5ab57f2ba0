package aggregate_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events/wire"
)

// The largest possible policy refusal fits in the space reserved for a waiting effect.
func TestRefusalFitsItsReservedSpace(t *testing.T) {
	for _, char := range []string{"x", `\"`, `\u{1}`} {
		s := newTaskFixture(t)
		mustSucceed(t, s.Do(aggregate.ChangePolicy{Text: `permit (principal, action == Action::"request_approval", resource);`}))
		id := s.submit(rehearsal.Producer, "t", "a", 1).EffectID
		var text strings.Builder
		for i := range 8 {
			fmt.Fprintf(&text, `@id("%d%s") @reason("%s") forbid (principal, action, resource) when { 9223372036854775807 + context.version > 0 };`+"\n",
				i, strings.Repeat(char, 250), strings.Repeat(char, 2000))
		}
		mustSucceed(t, s.Do(aggregate.ChangePolicy{Text: text.String()}))
		before := s.State.Held()
		s.Do(aggregate.Sweep{Limit: 10, Recheck: true})
		e := s.State.Effect(id)
		if e.State != wire.StateRefused || e.Refused.Refusal == nil || len(e.Refused.Refusal.Policies) == 0 {
			t.Fatalf("%s: %s, %+v", char, e.State, e.Refused)
		}
		if after := s.State.Held(); after > before {
			t.Errorf("%s: the refusal exceeds the reserved space by %d bytes", char, after-before)
		}
	}
}
