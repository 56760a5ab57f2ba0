package wire

import "github.com/effectd/effectd/events"

// EffectFilter contains the criteria for listing effects that cannot be looked up in an index. An
// empty field matches every effect.
type EffectFilter struct {
	RunID    events.RunID   `json:"run_id,omitzero"`
	Resource string         `json:"resource,omitzero"`
	Outcome  events.Outcome `json:"outcome,omitzero"`
	// Reason selects effects by the reason why they were refused, settled or marked `unknown`.
	Reason    events.Reason    `json:"reason,omitzero"`
	Principal events.Principal `json:"principal,omitzero"`
	Subject   string           `json:"subject,omitzero"` // on whose behalf the effect was requested
	// TokenID selects the effects that were requested with one bearer token.
	TokenID string `json:"token_id,omitzero"`
	// Contradicted selects the effects that have an open contradiction.
	Contradicted bool `json:"contradicted,omitzero"`
}

func (f *EffectFilter) check() *Error {
	if f.Outcome != "" {
		if refusal := CheckOneOf("outcome", f.Outcome, events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect); refusal != nil {
			return refusal
		}
	}
	return firstError(CheckOptionalID("run_id", f.RunID), CheckOptionalToken("reason", f.Reason), CheckOptionalToken("principal", f.Principal), CheckOptionalID("subject", f.Subject),
		CheckOptionalID("token_id", f.TokenID))
}

// Matches reports whether x passes the filter.
func (f *EffectFilter) Matches(x *Effect) bool {
	return (f.RunID == "" || x.RunID == f.RunID) && (f.Resource == "" || x.Resource == f.Resource) && (f.Outcome == "" || x.Outcome == f.Outcome) &&
		(f.Reason == "" || x.Reason == f.Reason || x.Unknown != nil && x.Unknown.Reason == f.Reason) &&
		(f.Principal == "" || x.Principal == f.Principal) && (f.Subject == "" || x.Subject == f.Subject) &&
		(f.TokenID == "" || x.TokenID == f.TokenID) && (!f.Contradicted || x.ContradictionsOpen > 0)
}
