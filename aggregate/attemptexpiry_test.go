package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestAttemptDeadlineIsCappedByOperatorExpiry(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(submitCharge("1"))).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeUnknown, nil)))
	users, expires := rehearsal.Users(), w.At.Add(time.Minute)
	for i := range users {
		if events.ActorOf(users[i].Tenant, users[i].Principal) == rehearsal.Operator.Actor() {
			users[i].ExpiresAt = expires
		}
	}
	mustSucceed(t, w.Do(aggregate.ChangeAccess{Users: users}))
	start := w.Start(rehearsal.Operator, id, events.MethodQuery)
	start.DeadlineMS = aggregate.MaxAttemptDeadline.Milliseconds()
	mustSucceed(t, w.Do(start))
	if got := w.State.Effect(id).Running().Deadline; got != expires {
		t.Errorf("attempt deadline = %s, want the operator's expiry %s", got, expires)
	}
}
