package console

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An otherRequest is a replaced attempt or a waiting rival, compared with the effect to approve.
type otherRequest struct {
	wire.OtherRequest
	Ours, Theirs []fieldRow // the fields that differ
}

// addOtherRequests compares an approval with the other requests for the same work.
func (v *userRequest) addOtherRequests(a *approval) {
	if x := a.Pending.Replaces; x != nil {
		a.Replaced = v.compareRequest(a, x)
	}
	for i := range a.Pending.Rivals {
		a.Rivals = append(a.Rivals, v.compareRequest(a, &a.Pending.Rivals[i]))
	}
}

func (v *userRequest) compareRequest(a *approval, x *wire.OtherRequest) *otherRequest {
	ours, theirs := map[string]events.Raw{}, map[string]events.Raw{}
	for _, change := range x.Changes {
		if change.Value != nil {
			ours[change.Field] = change.Value
		}
		if change.Other != nil {
			theirs[change.Field] = change.Other
		}
	}
	compared := &otherRequest{OtherRequest: *x, Ours: v.payloadRows(a.Effect, events.CanonicalOf(ours)), Theirs: flattenJSON(events.CanonicalOf(theirs))}
	if e := v.state().Effect(x.EffectID); e != nil { // its version may use another currency
		compared.Theirs = v.withAmounts(&wire.Effect{Operation: e.Operation(), Version: e.Prepared.Binding.OperationVersion}, compared.Theirs)
	}
	return compared
}

// hasConflict reports whether another request for the same work is waiting with other values, or was revoked meanwhile.
func (a *approval) hasConflict() bool {
	isRevoked := a.Pending != nil && a.Pending.Revoked != ""
	return isRevoked || slices.ContainsFunc(a.Rivals, func(x *otherRequest) bool { return len(x.Changes) > 0 })
}
