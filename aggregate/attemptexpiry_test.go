package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestAttemptEndsWithItsOperator(t *testing.T) {
	w := rehearsal.New()
	id := done(t, w.Do(charge("1"))).EffectID
	done(t, w.Do(w.Claim(id)))
	done(t, w.Do(w.Report(id, events.OutcomeUnknown, nil)))
	users, expires := rehearsal.Users(), w.At.Add(time.Minute)
	for i := range users {
		if events.ActorOf(users[i].Tenant, users[i].Principal) == rehearsal.Operator.Actor() {
			users[i].ExpiresAt = expires
		}
	}
	done(t, w.Do(aggregate.ChangeAccess{Users: users}))
	start := w.Start(rehearsal.Operator, id, events.MethodQuery)
	start.DeadlineMS = aggregate.MaxAttemptDeadline.Milliseconds()
	done(t, w.Do(start))
	if got := w.State.Effect(id).Running().Deadline; got != expires {
		t.Errorf("the attempt ends at %s, and its operator at %s", got, expires)
	}
}
