package wire

import "github.com/effectd/effectd/events"

// A CorrectRequest carries an operator's signed correction. The statement contains the correction's
// number, which is one more than the number of the effect's earlier corrections.
type CorrectRequest struct {
	EffectID events.EffectID `json:"effect_id"`
	// Cost is the effect's new total cost in the units that it lists.
	Cost events.Amounts `json:"cost"`
	// ReleaseKey releases the effect's business key. Cost is then what the service has kept.
	ReleaseKey bool `json:"release_key,omitzero"`
	// JobFinished states that every job that was reported after the settlement has finished.
	JobFinished bool       `json:"job_finished,omitzero"`
	Evidence    events.Raw `json:"evidence"`
	Statement   string     `json:"statement,omitzero"`
	Signature   string     `json:"signature,omitzero"`
	PublicKey   string     `json:"public_key,omitzero"`
	// WebAuthn is a passkey signature, as an alternative to Signature and PublicKey.
	WebAuthn *events.WebAuthn `json:"webauthn,omitzero"`
	// UnchangedSince is as in [SettleRequest].
	UnchangedSince string `json:"unchanged_since,omitzero"`
}

func (r *CorrectRequest) check() *Error {
	return firstError(checkEvidenceDocument(r.Evidence), checkSingleSignature(r.WebAuthn, r.Signature, r.PublicKey),
		CheckID("effect_id", r.EffectID), CheckAmounts("cost", r.Cost), CheckPosition("unchanged_since", r.UnchangedSince))
}

// Correction describes one correction of an effect's cost.
type Correction struct {
	Number int `json:"number"`
	// Cost is the effect's new total cost in the units that the correction listed.
	Cost        events.Amounts  `json:"cost"`
	ReleaseKey  bool            `json:"release_key,omitzero"`
	JobFinished bool            `json:"job_finished,omitzero"`
	By          events.Actor    `json:"by"`
	Evidence    events.Evidence `json:"evidence"`
	At          events.Instant  `json:"at"`
}

// A Return is a service's report that it has undone an action.
type Return struct {
	ProviderRef string `json:"provider_ref"`
	// Cost is what the service has kept.
	Cost     events.Amounts  `json:"cost"`
	Evidence events.Evidence `json:"evidence"`
	At       events.Instant  `json:"at"`
}

// StaleReview returns the refusal of an operator's decision about an effect that has changed since
// the operator reviewed it.
func StaleReview() *Error {
	return NewError(RevisionMismatch, "nothing was recorded, because the effect has changed since it was reviewed; review it again")
}
