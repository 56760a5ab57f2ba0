package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// The audit detects token events that the ledger would not have written.
func TestAuditDetectsForgedTokenEvents(t *testing.T) {
	s := &sampleLog{World: rehearsal.New()}
	user, _ := s.State.User(rehearsal.Producer.Actor())
	var token events.Token
	for _, secret := range []string{"second", "first"} {
		sha := events.DigestBytes([]byte(secret))
		token = events.Token{ID: events.TokenID(sha), SHA256: sha, User: rehearsal.Producer.Actor()}
		s.Do(aggregate.AddToken{Token: token, UserID: user.Identity()})
	}
	s.Do(aggregate.RemoveToken{User: token.User, ID: token.ID})
	if f := runAudit(s.Entries).First; f != nil {
		t.Fatalf("%+v", *f)
	}
	added := func(f func(*event, *events.Token)) func(*tamperedLog) events.Position {
		return func(d *tamperedLog) events.Position {
			return editNthEvent(d, "", 1, func(ev *event, a *events.TokenAdded) { f(ev, &a.Token) })
		}
	}
	removed := func(f func(*events.TokenRemoved)) func(*tamperedLog) events.Position {
		return func(d *tamperedLog) events.Position {
			return editEvent(d, "", func(_ *event, r *events.TokenRemoved) { f(r) })
		}
	}
	for _, c := range []tamperCase{
		{"added by a user", audit.Unauthorized, added(func(ev *event, k *events.Token) { ev.Actor = k.User })},
		{"of an unknown user", audit.RulesInvalid, added(func(_ *event, k *events.Token) { k.User = "main/stranger" })},
		{"another digest", audit.RulesInvalid, added(func(_ *event, k *events.Token) { k.SHA256 = events.DigestBytes(nil) })},
		{"already expired", audit.RulesInvalid, added(func(ev *event, k *events.Token) { k.ExpiresAt = ev.Time })},
		{"added twice", audit.RulesInvalid, added(func(_ *event, k *events.Token) {
			k.SHA256 = events.DigestBytes([]byte("second"))
			k.ID = events.TokenID(k.SHA256)
		})},
		{"an unknown token is revoked", audit.RulesInvalid, removed(func(r *events.TokenRemoved) { r.ID = "0123456789abcdef" })},
		{"revoked for another user", audit.RulesInvalid, removed(func(r *events.TokenRemoved) { r.User = rehearsal.Operator.Actor() })},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(s)
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
	t.Run("in format 2", func(t *testing.T) {
		old := &sampleLog{World: rehearsal.Reenact(t, 2)}
		old.Restart()
		d := newTamperedLogFromStory(old)
		want := editNthEvent(d, "", 1, func(*event, *events.LedgerOpened) {})
		entries := d.rebuildHashChain()
		last := len(entries) - 1
		forged := editAndResealEntry(entries[last], func(e *events.Entry) {
			e.Events[0].Type, e.Events[0].Data = events.TypeTokenAdded, events.TokenAdded{Token: token}
		})
		wantFinding(t, runAudit(append(entries[:last], forged...)).First, audit.UnknownVersion, want)
	})
}
