package aggregate

import (
	"bytes"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// isGuarded reports whether e is a tool call of `effectd guard`.
func (s *State) isGuarded(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.Guarded
}

// checkUnreviewedCall refuses to let the policy permit a guarded call while the same call is open under
// another step. The guard then asks a person. Only the writer can decide this for two guards at once.
func (t *draft) checkUnreviewedCall(e *Effect) *wire.Error {
	var call wire.GuardedCall
	if !t.s.isGuarded(e) || json.Unmarshal(e.Prepared.Payload, &call) != nil {
		return nil
	}
	var earlier events.EffectID
	for _, state := range wire.States() {
		t.s.Longest(state, func(x *Effect, since events.Instant) bool {
			if x.Actor() == e.Actor() && x.Prepared.Binding.Resource == e.Prepared.Binding.Resource && t.in.At.Sub(since) < earlierCallWindow &&
				bytes.Contains(x.Prepared.Payload, []byte(call.ArgumentsSHA256)) {
				earlier = x.ID
			}
			return earlier == ""
		})
	}
	if earlier == "" {
		return nil
	}
	return wire.NewError(wire.DuplicateEffect, "the same call is waiting, running or unknown as the effect "+string(earlier)+", so this one needs approval")
}
