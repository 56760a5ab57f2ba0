package audit_test

import (
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestAuditDetectsForgedAccountsAndSignInPasskeys(t *testing.T) {
	s := &sampleLog{World: rehearsal.New()}
	users := slices.Clone(s.State.Users())
	users[0].Email, users[1].Email = "a@example.org", "b@example.org"
	first := events.Account{Issuer: "https://id.example.org", Subject: "1"}
	s.Do(aggregate.ChangeAccess{Users: users})
	s.Do(aggregate.PinAccount{Email: users[0].Email, Account: first})
	s.Do(aggregate.PinAccount{Email: users[1].Email, Account: events.Account{Issuer: first.Issuer, Subject: "2"}})
	s.Do(s.AddPasskey(rehearsal.Auditor, phoneAuthenticator))
	if f := runAudit(s.Entries).First; f != nil {
		t.Fatalf("finding = %+v, want none", *f)
	}
	pinned := func(f func(*events.AccountPinned)) func(*tamperedLog) events.Position {
		return func(d *tamperedLog) events.Position {
			return editNthEvent(d, "", 1, func(_ *event, p *events.AccountPinned) { f(p) })
		}
	}
	for _, c := range []tamperCase{
		{"a second account", audit.RulesInvalid, pinned(func(p *events.AccountPinned) { p.User = events.ActorOf(users[0].Tenant, users[0].Principal) })},
		{"a second user", audit.RulesInvalid, pinned(func(p *events.AccountPinned) { p.Account = first })},
		{"a user without an address", audit.RulesInvalid, pinned(func(p *events.AccountPinned) { p.User = events.ActorOf(users[2].Tenant, users[2].Principal) })},
		{"an auditor's passkey that signs", audit.RulesInvalid, func(d *tamperedLog) events.Position {
			return editEvent(d, "", func(_ *event, p *events.PasskeysChanged) {
				p.Passkeys = slices.Clone(p.Passkeys)
				p.Passkeys[0].SignInOnly = false
			})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(s)
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}
