package aggregate

import (
	"bytes"
	"slices"
	"strings"
	"sync"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// argumentsMember begins the digest of the arguments in the payload of a guarded call.
const argumentsMember = `"arguments_sha256":"`

// openSameCalls returns up to maxEarlierCalls other open effects that have the tool and arguments of
// the guarded call e, and entered their state no earlier than a day before `at`. The most advanced
// come first. It returns nil if e is not a guarded call.
func (s *State) openSameCalls(e *Effect, at events.Instant) (found []events.EffectID) {
	if !s.isGuarded(e) {
		return nil
	}
	member := sync.OnceValue(func() []byte {
		call := guardedCallOf(e) // an empty digest matches no guard's call
		// The payload is canonical, and a quote inside its arguments is escaped.
		return []byte(argumentsMember + call.ArgumentsSHA256 + `"`)
	})
	for _, state := range slices.Backward(wire.States()) {
		s.longestInMemory(state, 0, func(x *Effect, since events.Instant) bool {
			if len(found) == maxEarlierCalls {
				return false
			}
			if callsSameTool(x, e) && at.Sub(since) < earlierCallWindow && bytes.Contains(loggedFields(x), member()) {
				found = append(found, x.ID)
			}
			return true
		})
	}
	return found
}

// lostCall returns the same call whose result, according to e's guard, did not reach the client.
func (s *State) lostCall(e *Effect) *Effect {
	call := guardedCallOf(e)
	_, id, isRepeat := strings.Cut(call.Session, " repeats ")
	if !isRepeat {
		return nil
	}
	x := s.Effect(events.EffectID(id))
	if x == nil || !callsSameTool(x, e) || guardedCallOf(x).ArgumentsSHA256 != call.ArgumentsSHA256 {
		return nil
	}
	return x
}

func callsSameTool(x, e *Effect) bool {
	return x.ID != e.ID && x.Prepared.Binding.Resource == e.Prepared.Binding.Resource && x.Actor() == e.Actor()
}

func guardedCallOf(e *Effect) (call wire.GuardedCall) {
	_ = json.Unmarshal(loggedFields(e), &call) // another payload leaves the members empty
	return call
}

// loggedFields returns e's payload or, if that is protected, its exposed fields.
func loggedFields(e *Effect) events.Raw {
	if e.Prepared.PayloadRef != "" {
		return e.Prepared.Exposed
	}
	return e.Prepared.Payload
}

// toolOf returns "SERVER/TOOL" if e is the call of a guarded or wrapped tool, and otherwise "".
func (s *State) toolOf(e *Effect) (name string, isGuarded bool) {
	switch op := s.contract(&e.Prepared.Binding); {
	case op == nil:
	case op.Contract.Guarded:
		return e.Prepared.Binding.Resource, true
	case op.Contract.Wrapped != nil && op.Contract.MCP != nil:
		return op.Contract.Wrapped.Server + "/" + op.Contract.MCP.Tool, false
	}
	return "", false
}

// isGuarded reports whether e is a tool call of `effectd guard`.
func (s *State) isGuarded(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.Guarded
}

// checkUnreviewedCall refuses to let the policy permit a guarded call while the same call is open under
// another step. The guard then asks a person. Only the writer can decide this for two guards at once.
func (t *draft) checkUnreviewedCall(e *Effect) *wire.Error {
	earlier := t.s.openSameCalls(e, t.in.At)
	if len(earlier) == 0 {
		return nil
	}
	return wire.NewError(wire.DuplicateEffect, "the same call is waiting, running or unknown as the effect "+string(earlier[0])+", so this one needs approval")
}
