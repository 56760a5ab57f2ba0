package aggregate

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// Reading contains a service's preview of an effect that is being prepared (specification section
// 13). If the effect passes all other checks and will be reviewed before it is committed,
// [State.Decide] sets [Decision.Preview] to ask its caller to fetch the preview.
type Reading struct {
	By     events.Digest // digest of the contract that defines the preview
	At     events.Instant
	Shown  events.Raw
	SHA256 events.Digest // digest of the response
	Failed string        // why there is no preview
}

// attachPreview attaches the preview to the effect's `prepared` event. If the preview is
// unavailable, it attaches the reason instead, and the effect proceeds because the reviewer will
// see that reason.
//
// If the preview has not been fetched yet, attachPreview returns the contract that defines the
// preview, so that the caller can fetch it.
func (c Prepare) attachPreview(t *draft, user events.User, e *Effect) *operation.Contract {
	contract := t.s.contract(&e.Prepared.Binding).Contract
	if contract.Preview == nil {
		return nil
	}
	r := c.Reading
	if allowed, _ := t.s.authorize(policy.ActionPreview, user, contract, t.s.policyContext(e, contract)); !allowed.Allow {
		r = Reading{By: contract.Digest, At: t.in.At, Failed: NotPreviewed}
	}
	if r.By != contract.Digest {
		return contract
	}
	e.Prepared.Preview, e.Prepared.Previewed = r.Shown, &events.Previewed{At: r.At, SHA256: r.SHA256, Failed: r.Failed}
	if r.Failed == "" {
		e.Prepared.Previewed.Guarantees, e.Prepared.Previewed.CheckedAgain = contract.Preview.Guarantees, contract.Preview.CheckedAgain
	}
	return nil
}

// NotPreviewed is the reason recorded when the policy forbids the preview.
const NotPreviewed = "the policy does not allow the producer to preview this effect"
