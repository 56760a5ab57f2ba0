package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// withUserExpiry returns a user list in which one user expires at the given time.
func withUserExpiry(who aggregate.Caller, at events.Instant) aggregate.ChangeAccess {
	users := rehearsal.Users()
	for i := range users {
		if events.ActorOf(users[i].Tenant, users[i].Principal) == who.Actor() {
			users[i].ExpiresAt = at
		}
	}
	return aggregate.ChangeAccess{Users: users}
}

// After a user expires, the user's effects are not sent and new requests are refused, even if the
// expiry was set after the effects were requested.
func TestUserExpiryStopsEffectsAndRequests(t *testing.T) {
	w := rehearsal.New()
	early := mustSucceed(t, w.Do(submitCharge("early"))).EffectID
	ends := w.At.Add(30 * time.Second)
	mustSucceed(t, w.Do(withUserExpiry(rehearsal.Producer, ends)))
	hold := submitCharge("held")
	hold.Admit = false
	held, late := mustSucceed(t, w.Do(hold)).EffectID, mustSucceed(t, w.Do(submitCharge("late"))).EffectID
	for _, id := range []events.EffectID{held, late} {
		if e := w.State.Effect(id); e.ExpiresAt() > ends || e.Permit != nil && e.Permit.ExpiresAt > ends {
			t.Errorf("%s expires at %s, after its user", id, e.ExpiresAt())
		}
	}
	w.At = ends
	wantRefusal(t, w.Do(submitCharge("after")), wire.Forbidden)
	wantRefusal(t, w.Do(w.Admit(rehearsal.Producer, held)), wire.Forbidden)
	for _, id := range []events.EffectID{early, late} {
		if d := w.Do(w.Claim(id)); d.Claimed {
			t.Errorf("%s was claimed after its user expired", id)
		}
	}
	mustSucceed(t, w.Do(aggregate.Sweep{Limit: 10, Recheck: true}))
	for _, id := range []events.EffectID{early, late, held} {
		if e := w.State.Effect(id); !e.State.Terminal() {
			t.Errorf("%s is %s", id, e.State)
		}
	}
	mustSucceed(t, w.Do(withUserExpiry(rehearsal.Producer, ends.Add(time.Hour))))
	mustSucceed(t, w.Do(submitCharge("after")))
	a := audit.New()
	for _, s := range w.Entries {
		a.Entry(s)
	}
	if r := a.Report(); r.First != nil || r.Digest != w.State.Digest() {
		t.Errorf("first finding = %+v, want none and the digest of the state", r.First)
	}
}

// An attempt is revoked when the operator who authorized it expires.
func TestOperatorExpiryRevokesAttempt(t *testing.T) {
	for _, method := range []events.Method{events.MethodQuery, events.MethodResubmitSameKey} {
		w := rehearsal.New()
		id := createUnknownCharge(t, w, "1")
		ends := w.At.Add(5 * time.Second)
		mustSucceed(t, w.Do(withUserExpiry(rehearsal.Operator, ends)))
		mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, method)))
		if why := w.State.Revoked(w.State.Effect(id), ends-1); why != "" {
			t.Errorf("%s: %s", method, why)
		}
		if w.State.Revoked(w.State.Effect(id), ends) == "" {
			t.Errorf("%s: the attempt was not revoked when its operator expired", method)
		}
	}
}

// A permit expires no later than the user who requested the effect, even if the owner moves the
// user's expiry to an earlier time while the effect is waiting for approval.
func TestPermitExpiresWithItsUser(t *testing.T) {
	w := rehearsal.New()
	id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "wire", plainPayload, "run", "w"))).EffectID
	ends := w.At.Add(20 * time.Second)
	mustSucceed(t, w.Do(withUserExpiry(rehearsal.Producer, ends)))
	mustSucceed(t, w.Do(w.Approve(rehearsal.Approver, id)))
	if p := w.State.Effect(id).Permit; p.ExpiresAt != ends {
		t.Errorf("permit expiry = %s, want the user's expiry %s", p.ExpiresAt, ends)
	}
	checkAudit(t, w)
}
