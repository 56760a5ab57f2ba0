package rulesync

import (
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// If a row of the user list is removed and later restored, it still refers to the same user, even
// after a key rotation. This is because a key identifies its user regardless of the user's name.
func TestFormerKeyIdentifiesUser(t *testing.T) {
	key := func(name events.Principal) string {
		public, err := rehearsal.Key(aggregate.Caller{Tenant: "main", Principal: name}).PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		return public
	}
	w, first := rehearsal.New(), key("producer")
	of := func(users []events.User) int {
		return slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == "main" && u.Principal == "producer" })
	}
	table := func(change func(*events.User)) []events.User {
		users := rehearsal.Users()
		change(&users[of(users)])
		return users
	}
	rotated := table(func(u *events.User) { u.PublicKey, u.ID = key("second"), first })
	for _, users := range [][]events.User{rotated, slices.Delete(slices.Clone(rotated), of(rotated), of(rotated)+1)} {
		if d := w.Do(aggregate.ChangeAccess{Users: users}); d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
	}
	for name, c := range map[string]struct {
		row  func(*events.User)
		want string
	}{
		"restored":           {func(u *events.User) { u.PublicKey = key("second") }, first},
		"under another name": {func(u *events.User) { u.PublicKey, u.Principal = key("second"), "renamed" }, first},
		"with its first key": {func(*events.User) {}, first},
		"a different user":   {func(u *events.User) { u.PublicKey = key("third") }, key("third")},
	} {
		users := table(c.row)
		at := of(rehearsal.Users())
		if got := identifyUsers(users, w.State, nil)[at].Identity(); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
