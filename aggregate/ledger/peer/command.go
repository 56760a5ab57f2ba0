package peer

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file converts between peer commands and their wire format.

func newNodeEffect(l events.LedgerID, id events.EffectID, intent events.Digest) wire.NodeEffect {
	return wire.NodeEffect{V: events.Format, LedgerID: l, EffectID: id, IntentSHA256: intent}
}

func newClaimRequest(l events.LedgerID, c aggregate.ClaimEffect) wire.ClaimRequest {
	return wire.ClaimRequest{NodeEffect: newNodeEffect(l, c.EffectID, c.IntentSHA256), Dispatcher: c.Dispatcher, NonceSHA256: c.NonceSHA256,
		DeadlineMS: c.DeadlineMS, CredentialSHA256: c.CredentialSHA256}
}

func claimFromRequest(r wire.ClaimRequest) aggregate.ClaimEffect {
	return aggregate.ClaimEffect{EffectID: r.EffectID, IntentSHA256: r.IntentSHA256, Dispatcher: r.Dispatcher, NonceSHA256: r.NonceSHA256,
		DeadlineMS: r.DeadlineMS, CredentialSHA256: r.CredentialSHA256}
}

func newResultRequest(l events.LedgerID, c aggregate.Report) wire.ResultRequest {
	return wire.ResultRequest{NodeEffect: newNodeEffect(l, c.EffectID, c.IntentSHA256), Nonce: c.Nonce, Result: wire.SendResult(c.Result),
		AuditIncomplete: c.AuditIncomplete}
}

func reportFromRequest(r wire.ResultRequest) aggregate.Report {
	return aggregate.Report{EffectID: r.EffectID, IntentSHA256: r.IntentSHA256, Nonce: r.Nonce, Result: aggregate.Result(r.Result),
		AuditIncomplete: r.AuditIncomplete}
}

func newAbandonRequest(l events.LedgerID, c aggregate.Abandon) wire.AbandonRequest {
	return wire.AbandonRequest{NodeEffect: newNodeEffect(l, c.EffectID, c.IntentSHA256), Detail: c.Detail}
}

func abandonCommandFromRequest(r wire.AbandonRequest) aggregate.Abandon {
	return aggregate.Abandon{EffectID: r.EffectID, IntentSHA256: r.IntentSHA256, Detail: r.Detail}
}

// encodeProposal converts a command that changes the ledger's rules into its wire format. It
// returns false if c is any other kind of command.
func encodeProposal(l events.LedgerID, c aggregate.Command) (wire.ProposeRequest, bool) {
	r := wire.ProposeRequest{V: events.Format, LedgerID: l}
	switch c := c.(type) {
	case aggregate.ChangeAccess:
		r.Users, r.Replaces, r.ConfigRevision, r.Attribution = c.Users, c.Replaces, c.ConfigRevision, c.Attribution
	case aggregate.ChangePolicy:
		r.Policy, r.Replaces, r.ConfigRevision, r.Attribution = c.Text, c.Replaces, c.ConfigRevision, c.Attribution
	case aggregate.RegisterOperation:
		r.Contract, r.Attribution = c.Contract.Text, c.Attribution
	case aggregate.ChangeLimits:
		r.Limits, r.Replaces, r.ConfigRevision, r.Attribution = &c.Limits, c.Replaces, c.ConfigRevision, c.Attribution
	case aggregate.ApplyConfig:
		r.Config = (*wire.ConfigChange)(&c)
	case aggregate.AddPasskey:
		r.Passkey = &wire.PasskeyChange{User: c.User, UserID: c.UserID, Add: &c.Passkey}
	case aggregate.RemovePasskey:
		r.Passkey, r.Attribution = &wire.PasskeyChange{User: c.User, Remove: c.ID}, c.Attribution
	case aggregate.PinAccount:
		r.Pin = (*wire.AccountPin)(&c)
	case aggregate.AddToken:
		r.Token = &wire.TokenChange{Token: c.Token, UserID: c.UserID, Attribution: c.Attribution}
	case aggregate.RemoveToken:
		r.Token = &wire.TokenChange{Token: events.Token{ID: c.ID, User: c.User}, Remove: true, Attribution: c.Attribution}
	case aggregate.RetireOperation:
		r.Retire, r.Version, r.Attribution = c.Name, c.Version, c.Attribution
	case aggregate.RecordStop:
		r.Stop = &c.Dispatcher
	default:
		return r, false
	}
	return r, true
}

func commandFromProposal(r wire.ProposeRequest) (aggregate.Command, *wire.Error) {
	switch {
	case len(r.Users) > 0:
		return aggregate.ChangeAccess{Users: r.Users, Replaces: r.Replaces, ConfigRevision: r.ConfigRevision, Attribution: r.Attribution}, nil
	case r.Policy != "":
		return aggregate.ChangePolicy{Text: r.Policy, Replaces: r.Replaces, ConfigRevision: r.ConfigRevision, Attribution: r.Attribution}, nil
	case r.Limits != nil:
		return aggregate.ChangeLimits{Limits: *r.Limits, Replaces: r.Replaces, ConfigRevision: r.ConfigRevision, Attribution: r.Attribution}, nil
	case r.Config != nil:
		return aggregate.ApplyConfig(*r.Config), nil
	case r.Passkey != nil && r.Passkey.Add != nil:
		return aggregate.AddPasskey{User: r.Passkey.User, UserID: r.Passkey.UserID, Passkey: *r.Passkey.Add}, nil
	case r.Passkey != nil:
		return aggregate.RemovePasskey{User: r.Passkey.User, ID: r.Passkey.Remove, Attribution: r.Attribution}, nil
	case r.Stop != nil:
		return aggregate.RecordStop{Dispatcher: *r.Stop}, nil
	case r.Pin != nil:
		return aggregate.PinAccount(*r.Pin), nil
	case r.Token != nil && r.Token.Remove:
		return aggregate.RemoveToken{User: r.Token.Token.User, ID: r.Token.Token.ID, Attribution: r.Token.Attribution}, nil
	case r.Token != nil:
		return aggregate.AddToken{Token: r.Token.Token, UserID: r.Token.UserID, Attribution: r.Token.Attribution}, nil
	case r.Contract != "":
		c, err := operation.Propose("contract", []byte(r.Contract))
		if err != nil {
			return nil, wire.FieldError(wire.InvalidRequest, "contract", err.Error())
		}
		return aggregate.RegisterOperation{Contract: c, Attribution: r.Attribution}, nil
	}
	return aggregate.RetireOperation{Name: r.Retire, Version: r.Version, Attribution: r.Attribution}, nil
}
