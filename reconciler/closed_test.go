package reconciler

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestOnlySafeRulesOfAClosedVersionSettleItsEffects(t *testing.T) {
	for status, wantState := range map[int64]wire.State{404: wire.StateUnknown, 200: wire.StateSettled} {
		f := newFixture(t, "")
		do := func(who events.Actor, c aggregate.Command) events.AttemptID {
			o, err := f.ledger.Do(t.Context(), who, c)
			if err != nil || o.Refusal != nil {
				t.Fatal(err, o.Refusal)
			}
			return o.AttemptID
		}
		do(events.SystemActor, aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(queryContract, "version: 1", "version: 2", 1))})
		f.elapsed.Store(int64(2 * time.Hour)) // past the settling window
		start := f.world.Start(rehearsal.Operator, f.effect, events.MethodQuery)
		start.DeadlineMS, start.CredentialSHA256 = 5000, rehearsal.Contract(queryContract).Credential(f.secretValue)
		f.attempt = do(rehearsal.Operator.Actor(), start)
		f.respondWith(status, `{"id":"p1"}`)
		v := f.runAttempt(t)
		if v.State != wantState {
			t.Errorf("status %d: the effect is %s, want %s", status, v.State, wantState)
		}
		if text := string(events.CanonicalOf(v.Attempts)); status == 404 && !strings.Contains(text, "absence_by_status") {
			t.Errorf("attempts = %s, want the rule's error", text)
		}
	}
}
