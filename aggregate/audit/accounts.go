package audit

import (
	"maps"

	"github.com/effectd/effectd/events"
)

// An addressee is a user with a particular email address. A pinned account lasts until either
// changes.
type addressee struct{ identity, email string }

// checkAccountPinned checks and records the account with which a user first signed in.
func (a *Audit) checkAccountPinned(d events.AccountPinned) {
	u := a.rules.users[d.User]
	who := addressee{u.Identity(), u.Email}
	a.check(ruleChanges, u.Email != "" && d.Account.IsValid(), RulesInvalid, "an account is invalid, or was pinned to a user who has no email address")
	for other, account := range a.rules.accounts {
		a.check(ruleChanges, other != who && account != d.Account, RulesInvalid, "a user or an account was pinned twice")
	}
	a.rules.accounts[who] = d.Account
}

// checkEmails checks the addresses in a new user list, and drops the accounts that the list ends.
func (a *Audit) checkEmails(users []events.User) {
	a.check(ruleChanges, events.CheckEmails(users) == nil, RulesInvalid, "an email address is invalid or belongs to two users")
	left := map[addressee]bool{}
	for _, u := range users {
		left[addressee{u.Identity(), u.Email}] = true
	}
	maps.DeleteFunc(a.rules.accounts, func(who addressee, _ events.Account) bool { return !left[who] })
}
