package aggregate

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// PinAccount binds the user who has an email address to an account at an OpenID provider. It is a
// no-op if the user is already bound to that account, and is refused if either is bound to another.
type PinAccount struct {
	Email   string
	Account events.Account
}

// UserWithEmail returns the user who has a normalized email address.
func (s *State) UserWithEmail(address string) (events.User, bool) {
	i := slices.IndexFunc(s.Users(), func(u events.User) bool { return u.Email == address })
	if address == "" || i < 0 {
		return events.User{}, false
	}
	return s.User(events.ActorOf(s.Users()[i].Tenant, s.Users()[i].Principal))
}

// PinnedAccount returns the account with which a user first signed in, or the zero value.
func (s *State) PinnedAccount(u events.User) events.Account { return s.rules.accounts[u.Identity()] }

func (c PinAccount) decide(t *draft) *wire.Error {
	u, known := t.s.UserWithEmail(c.Email) // before log format 4, no user has an address
	switch pinned := t.s.PinnedAccount(u); {
	case !c.Account.IsValid():
		return wire.FieldError(wire.InvalidRequest, "account", "the issuer or the subject is empty or too long")
	case !known || u.Expired(t.in.At):
		return wire.NewError(wire.Forbidden, "no current user has this email address")
	case pinned == c.Account:
		t.d.Repeat = true
		return nil
	case pinned != events.Account{}:
		return wire.NewError(wire.Forbidden, "another account has signed in with this email address before")
	case slices.Contains(slices.Collect(maps.Values(t.s.rules.accounts)), c.Account):
		return wire.NewError(wire.Forbidden, "this account has signed in with another user's email address before")
	}
	t.emit(systemSubject, events.AccountPinned{User: events.ActorOf(u.Tenant, u.Principal), Account: c.Account})
	return nil
}

// checkEmails returns an error if the user list has an invalid email address, or has one that the
// log format cannot store.
func (s *State) checkEmails(users []events.User) *wire.Error {
	if s.Format() < 4 && slices.ContainsFunc(users, func(u events.User) bool { return u.Email != "" }) {
		return wire.FieldError(wire.Unsupported, "users", "email addresses require log format 4; run effectd ledger upgrade")
	}
	if err := events.CheckEmails(users); err != nil {
		return wire.FieldError(wire.InvalidRequest, "users", err.Error())
	}
	return nil
}

// withAccount returns a copy of the rules in which a user is bound to an account.
func (r *rules) withAccount(d events.AccountPinned) *rules {
	u, known := r.users[d.User]
	if !known {
		return r
	}
	n := *r
	n.accounts = map[string]events.Account{}
	maps.Copy(n.accounts, r.accounts)
	n.accounts[u.Identity()] = d.Account
	return &n
}

// withoutOrphanedAccounts returns the rules without the accounts of the users who have been removed,
// or whose email address has changed, since the rules `before`.
func (r *rules) withoutOrphanedAccounts(before *rules) *rules {
	if len(r.accounts) == 0 {
		return r
	}
	addresses := map[string]string{}
	for _, u := range before.access.Users {
		addresses[u.Identity()] = u.Email
	}
	n := *r
	n.accounts = map[string]events.Account{}
	for _, u := range r.access.Users {
		if a, pinned := r.accounts[u.Identity()]; pinned && addresses[u.Identity()] == u.Email {
			n.accounts[u.Identity()] = a
		}
	}
	return &n
}
