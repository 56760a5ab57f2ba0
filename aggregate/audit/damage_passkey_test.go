package audit_test

import (
	"encoding/json/v2"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

var phoneAuthenticator = rehearsal.NewDevice("phone", "https://ledger.example.org")

// newPasskeyStory returns a log with passkey signatures for a single approval, a batch approval, a
// denial and a settlement.
func newPasskeyStory() (s *sampleLog, one, together, denied, settled events.EffectID) {
	s = &sampleLog{World: rehearsal.New()}
	do := func(c aggregate.Command) events.EffectID {
		d := s.Do(c)
		if d.Refusal != nil {
			panic(d.Refusal)
		}
		return d.EffectID
	}
	p, ap, op := rehearsal.Producer, rehearsal.Approver, rehearsal.Operator
	tablet := rehearsal.NewDevice("tablet", phoneAuthenticator.Origin)
	do(s.AddPasskey(ap, phoneAuthenticator))
	do(s.AddPasskey(op, tablet))
	ask := func(step string) events.EffectID {
		return do(rehearsal.Submit(p, "wire", chargePayload, "run", events.CausalID(step)))
	}
	one, together, denied = ask("one"), ask("together"), ask("denied")
	also := ask("also")
	do(aggregate.Approve{Caller: ap, EffectID: one, Signed: s.SignedBy(phoneAuthenticator, ap, one, "approve")})
	for i, signed := range s.SignedTogether(phoneAuthenticator, ap, "approve", together, also) {
		do(aggregate.Approve{Caller: ap, EffectID: []events.EffectID{together, also}[i], Signed: signed})
	}
	do(aggregate.Deny{Caller: ap, EffectID: denied, Signed: s.SignedBy(phoneAuthenticator, ap, denied, "deny")})
	settled = one
	do(s.Claim(one))
	do(s.Report(settled, events.OutcomeUnknown, nil))
	settle := s.Settle(op, settled, events.OutcomeNoEffect)
	var text map[string]any
	if err := json.Unmarshal([]byte(settle.Signed.Statement), &text); err != nil {
		panic(err)
	}
	text["nonce"] = rehearsal.StatementNonce("settle")
	settle.Signed.Statement, settle.Signed.Signature, settle.Signed.PublicKey = string(events.CanonicalOf(text)), "", ""
	settle.Signed.WebAuthn = tablet.Sign(settle.Signed.Statement)
	do(settle)
	return s, one, together, denied, settled
}

// The audit detects forged passkey signatures.
func TestAuditDetectsForgedPasskeySignatures(t *testing.T) {
	s, one, together, denied, settled := newPasskeyStory()
	if f := runAudit(s.Entries).First; f != nil {
		t.Fatalf("%+v", *f)
	}
	permit := func(id events.EffectID, f func(*events.Permit)) func(*tamperedLog) events.Position {
		return func(d *tamperedLog) events.Position {
			return editEvent(d, id, func(_ *event, p *events.Permitted) { f(&p.Permit) })
		}
	}
	as := func(change func(*rehearsal.Said)) func(*tamperedLog) events.Position {
		return permit(one, func(p *events.Permit) { p.WebAuthn = phoneAuthenticator.Sign(p.Statement, change) })
	}
	other := rehearsal.NewDevice("another", phoneAuthenticator.Origin)
	for _, c := range []tamperCase{
		{"altered", audit.SignatureInvalid, permit(one, func(p *events.Permit) {
			w := *p.WebAuthn
			w.AuthenticatorData = "A" + w.AuthenticatorData[1:]
			p.WebAuthn = &w
		})},
		{"replayed", audit.SignatureInvalid, permit(one, func(p *events.Permit) { p.WebAuthn = phoneAuthenticator.Sign("another statement") })},
		{"for another origin", audit.SignatureInvalid, as(func(s *rehearsal.Said) { s.Origin = "https://ledger.example.com" })},
		{"for another host", audit.SignatureInvalid, as(func(s *rehearsal.Said) { s.Host = "ledger.example.com" })},
		{"without user verification", audit.SignatureInvalid, as(func(s *rehearsal.Said) { s.Flags = 0x01 })},
		{"by another passkey", audit.SignatureInvalid, permit(one, func(p *events.Permit) {
			p.WebAuthn, p.PublicKey = other.Sign(p.Statement), other.Passkey().PublicKey
		})},
		{"by another passkey under a known id", audit.SignatureInvalid, permit(one, func(p *events.Permit) {
			p.WebAuthn = other.Sign(p.Statement)
			p.WebAuthn.CredentialID = phoneAuthenticator.ID
		})},
		{"for other effects", audit.SignatureInvalid, permit(together, func(p *events.Permit) {
			p.Batch = s.SignedTogether(phoneAuthenticator, rehearsal.Approver, "approve", one)[0].Batch
			p.WebAuthn = phoneAuthenticator.Sign(p.Batch)
		})},
		{"a denial", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
			return editEvent(d, denied, func(_ *event, r *events.Refused) { r.WebAuthn = other.Sign(r.Statement) })
		}},
		{"an outcome", audit.SignatureInvalid, func(d *tamperedLog) events.Position {
			return editEvent(d, settled, func(_ *event, r *events.Settled) { r.WebAuthn = phoneAuthenticator.Sign(r.Statement) })
		}},
		{"a passkey that cannot be verified", audit.RulesInvalid, func(d *tamperedLog) events.Position {
			return editEvent(d, "", func(_ *event, p *events.PasskeysChanged) {
				p.Passkeys = append([]events.Passkey{}, p.Passkeys...)
				p.Passkeys[0].PublicKey = "A"
			})
		}},
		{"a passkey shared by two users", audit.RulesInvalid, func(d *tamperedLog) events.Position {
			return editNthEvent(d, "", 1, func(_ *event, p *events.PasskeysChanged) { p.Passkeys = []events.Passkey{phoneAuthenticator.Passkey()} })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(s)
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}
