package client

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file recognizes a reply that is about another request (invariant C10).

// requestIDHeader has a random value, which the node copies to its HTTP response.
const requestIDHeader = "Effectd-Request-Id"

var errStrayReply = fmt.Errorf("%w: the reply is about another request; check any proxy", ErrNoAnswer)

var errJetStreamReply = fmt.Errorf("%w: the reply is not from the ledger; run effectd doctor", ErrNoAnswer)

// effectIn returns the effect in a decoded reply or in its refusal, or nil.
func effectIn(reply any, err error) *wire.Effect {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return refusal.Effect
	}
	if e, ok := reply.(*wire.Effect); ok && err == nil {
		return e
	}
	return nil
}

// requestNames has the members by which a request identifies an effect.
type requestNames struct {
	EffectID  events.EffectID      `json:"effect_id"`
	RunID     events.RunID         `json:"run_id"`
	CausalID  events.CausalID      `json:"causal_id"`
	Operation events.OperationName `json:"operation"`
	Key       string               `json:"key"`
}

// namesIn returns the names in a request. It decodes the body unless the request is a submission.
func namesIn(request any, body []byte) (names requestNames) {
	if r, ok := request.(wire.SubmitRequest); ok && r.RunID != nil && r.CausalID != nil {
		return requestNames{RunID: *r.RunID, CausalID: *r.CausalID}
	}
	if json.Unmarshal(body, &names) != nil {
		return requestNames{}
	}
	return names
}

// isStray reports whether e, which may be nil, contradicts the names in the request.
func isStray(verb wire.Verb, asked requestNames, e *wire.Effect) bool {
	if e == nil || e.EffectID == "" {
		return false
	}
	switch {
	case verb == wire.EffectBegin:
		return isOfOtherStep(e, wire.CallerRun(asked.Operation), wire.StepOfKey(asked.Key))
	case asked.EffectID == "":
		return isOfOtherStep(e, asked.RunID, asked.CausalID)
	}
	mayBeLaterAttempt := e.RetryNumber > 0 && verb != wire.EffectFinish
	return e.EffectID != asked.EffectID && !mayBeLaterAttempt
}

// isOfOtherStep reports whether e, which may be nil, belongs to another step than the named step or attempt.
func isOfOtherStep(e *wire.Effect, run events.RunID, name events.CausalID) bool {
	if e == nil || e.CausalID == "" || name == "" {
		return false
	}
	step := withoutAttemptNumber(e.CausalID)
	isLaterAttempt := e.RetryNumber > 0 && (step == name || step == withoutAttemptNumber(name))
	return e.RunID != run || e.CausalID != name && !isLaterAttempt
}

func withoutAttemptNumber(name events.CausalID) events.CausalID {
	i := strings.LastIndex(string(name), "#")
	if _, err := strconv.ParseUint(string(name[i+1:]), 10, 64); i < 0 || err != nil {
		return name
	}
	return name[:i]
}
