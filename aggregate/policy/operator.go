package policy

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// NewSettlement returns the statement with which an operator signs r, a request to settle x.
func NewSettlement(ledger events.LedgerID, operator events.Actor, at events.Instant, x *wire.Effect, r wire.SettleRequest) Settlement {
	s := Settlement{V: events.Format, LedgerID: ledger, EffectID: x.EffectID, BindingDigest: x.BindingDigest, Outcome: r.Outcome,
		EvidenceSHA256: events.DigestBytes(r.Evidence), ProviderRef: r.ProviderRef, Operator: operator, IssuedAt: at}
	if len(r.Cost) > 0 {
		s.Cost = &r.Cost
	}
	return s
}

// NewCorrection returns the statement with which an operator signs r as the next correction of x.
func NewCorrection(ledger events.LedgerID, operator events.Actor, at events.Instant, x *wire.Effect, r wire.CorrectRequest) Correction {
	return Correction{V: events.Format, LedgerID: ledger, EffectID: x.EffectID, BindingDigest: x.BindingDigest, Cost: r.Cost,
		EvidenceSHA256: events.DigestBytes(r.Evidence), Number: len(x.Corrections) + 1, ReleaseKey: r.ReleaseKey,
		JobFinished: r.JobFinished, Operator: operator, IssuedAt: at}
}
