package peer

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Every kind of rule change is unchanged after a standby encodes it and the leader decodes it.
func TestProposalsSurviveRoundTrip(t *testing.T) {
	phone := rehearsal.NewDevice("phone", "https://ledger.example.org").Passkey()
	for _, c := range []aggregate.Command{
		aggregate.ChangeAccess{Users: rehearsal.Users(), Replaces: 7, ConfigRevision: 9},
		aggregate.ChangePolicy{Text: rehearsal.Policy, Replaces: 7, ConfigRevision: 9},
		aggregate.ChangeLimits{Limits: rehearsal.Limits, Replaces: 7, ConfigRevision: 9},
		aggregate.RecordStop{Dispatcher: events.Dispatcher{Node: "node-2", Incarnation: "01JZ8M5ZZZ0000000000000000"}},
		aggregate.ChangePolicy{Text: "permit", Attribution: events.Attribution{By: "ana", Reason: "audit"}},
		aggregate.RemoveToken{User: "main/bot", ID: "0123456789abcdef", Attribution: events.Attribution{By: "ana"}},
		aggregate.ApplyConfig{Revision: 9, Users: 1, Policy: 2, Limits: 3},
		aggregate.RetireOperation{Name: "charge", Version: 2},
		aggregate.AddPasskey{User: "main/approver", UserID: "U", Passkey: phone},
		aggregate.RemovePasskey{User: "main/approver", ID: phone.ID},
		aggregate.AddToken{Token: events.Token{ExpiresAt: 5, ID: "1", SHA256: "12", User: "main/producer"}, UserID: "U"},
		aggregate.PinAccount{Email: "ana@example.org", Account: events.Account{Issuer: "https://id.example.org", Subject: "1"}},
		aggregate.RemoveToken{User: "main/producer", ID: "1"},
	} {
		r, ok := encodeProposal(rehearsal.LedgerID, c)
		if !ok {
			t.Errorf("%T is not proposed", c)
			continue
		}
		received, refusal := wire.Decode[wire.ProposeRequest](events.CanonicalOf(r))
		if refusal != nil {
			t.Errorf("%T: %v", c, refusal)
			continue
		}
		if got, refusal := commandFromProposal(received); refusal != nil || !cmp.Equal(got, c) {
			t.Errorf("%T: %v\n%s", c, refusal, cmp.Diff(c, got))
		}
	}
}
