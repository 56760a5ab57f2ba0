package aggregate_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func newAddTokenCommand(w *rehearsal.World, c aggregate.Caller, secret string, expiresAt events.Instant) aggregate.AddToken {
	u, _ := w.State.User(c.Actor())
	sha := events.DigestBytes([]byte(secret))
	return aggregate.AddToken{UserID: u.Identity(), Token: events.Token{ExpiresAt: expiresAt, ID: events.TokenID(sha), SHA256: sha, User: c.Actor()}}
}

// A token authenticates its user until it is revoked or expires. It also stops working if the user
// is removed or the user's name is reassigned.
func TestTokenIsValidUntilRevokedOrExpired(t *testing.T) {
	w, p := rehearsal.New(), rehearsal.Producer
	do := func(c aggregate.Command) aggregate.Decision {
		t.Helper()
		d := w.Do(c)
		if d.Refusal != nil {
			t.Fatalf("refusal = %v, want none", d.Refusal)
		}
		return d
	}
	want := func(secret string, valid bool) {
		t.Helper()
		loaded := aggregate.New()
		w.State.EachRecord(func(k aggregate.Key, value []byte) {
			if err := loaded.Load(k, value); err != nil {
				t.Fatal(err)
			}
		})
		for _, s := range []*aggregate.State{w.State, loaded} {
			if u, refusal := s.Bearer(events.DigestBytes([]byte(secret)), w.At); (refusal == nil) != valid || valid && u.Principal != p.Principal {
				t.Errorf("token %s: %v, %v", secret, u, refusal)
			}
		}
	}
	changeUser := func(change func(*events.User)) {
		users := append([]events.User{}, w.State.Users()...)
		for i := range users {
			if users[i].Tenant == p.Tenant && users[i].Principal == p.Principal {
				change(&users[i])
			}
		}
		do(aggregate.ChangeAccess{Users: users})
	}
	revoked := newAddTokenCommand(w, p, "revoked", 0)
	do(revoked)
	do(newAddTokenCommand(w, p, "brief", w.At.Add(time.Hour)))
	do(newAddTokenCommand(w, p, "lasting", 0))
	if !do(revoked).Repeat || !do(aggregate.RemoveToken{User: rehearsal.Operator.Actor(), ID: revoked.Token.ID}).Repeat {
		t.Error("a repeat, or a revocation for another user, changed the ledger")
	}
	want("revoked", true)
	want("unknown", false)
	if _, refusal := w.State.Bearer(events.Digest(revoked.Token.ID)+events.DigestBytes(nil)[16:], w.At); refusal == nil {
		t.Error("the id alone authenticates")
	}
	do(aggregate.RemoveToken{User: p.Actor(), ID: revoked.Token.ID})
	want("revoked", false)
	want("brief", true)
	w.Tick(time.Hour)
	want("brief", false)

	original, _ := w.State.User(p.Actor())
	changeUser(func(u *events.User) { u.ID, u.PublicKey = u.Identity(), "UROTATED" })
	want("lasting", true)
	changeUser(func(u *events.User) { u.ExpiresAt = w.At })
	want("lasting", false)
	changeUser(func(u *events.User) { u.ID, u.PublicKey, u.ExpiresAt = "", "USUCCESSOR", 0 })
	want("lasting", false)
	if w.Do(revoked).Refusal == nil {
		t.Error("the new user received a token that was issued for the former user")
	}
	changeUser(func(u *events.User) { *u = original })
	want("lasting", false)

	for i := range aggregate.MaxTokens {
		do(newAddTokenCommand(w, p, strconv.Itoa(i), w.At.Add(time.Hour)))
	}
	if w.Do(newAddTokenCommand(w, p, "too many", 0)).Refusal == nil {
		t.Error("the number of tokens is unlimited")
	}
	w.Tick(time.Hour)
	do(newAddTokenCommand(w, p, "after the others expired", 0))
	if tokens := w.State.Tokens(); len(tokens) != 1 {
		t.Errorf("%d tokens are kept", len(tokens))
	}
	a := audit.New()
	for _, e := range w.Entries {
		a.Entry(e)
	}
	if f := a.Report().First; f != nil {
		t.Errorf("first finding = %+v, want none", *f)
	}
}

func TestTokensRequireFormat3(t *testing.T) {
	w := rehearsal.NewInFormat(2)
	if d := w.Do(newAddTokenCommand(w, rehearsal.Producer, "token", 0)); d.Refusal == nil || d.Refusal.Code != wire.Unsupported {
		t.Errorf("%+v", d.Refusal)
	}
}
