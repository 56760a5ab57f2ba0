package aggregate

import (
	"bytes"
	"errors"
	"maps"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file validates a payload, and evaluates the contract's expressions and the policy for it.
// [State.Evaluate] does that work ahead of the writer.

// An evaluation caches the results of computations that are expensive for large payloads. Each
// result is stored with the state values that it depends on, and is reused only if those values are
// unchanged.
type evaluation struct {
	contract *operation.Contract
	invalid  *wire.Error // the error from validating the payload, if any

	keyed      *operation.Contract // see [State.keyContract]
	references events.References
	terms      *contractTerms // nil if the payload is invalid or the references were refused

	rules   *rules
	format  int
	verdict *verdict // nil if terms is nil or contains a refusal
}

// contractTerms are the values of a contract's expressions for one payload.
type contractTerms struct {
	resource string
	key      string // the business key
	bound    events.Amounts
	refusal  *wire.Error
}

// A verdict is the policy's decision about a new effect.
type verdict struct {
	commit policy.Decision
	// the policy request to record in the log; set if the commit is allowed
	request         events.Raw
	approvalRequest *policy.Request      // set if the effect must wait for approval
	errors          []events.PolicyError // set if the effect is denied
	refusal         *events.Refusal      // set if a policy forbids the effect
}

// Evaluate precomputes the payload validation, the contract's expressions and the policy decision,
// and returns c with the results attached. Call it outside the writer, and do not modify the
// request afterwards.
//
// Evaluate is only an optimization: the returned command always produces the same decision as c.
func (s *State) Evaluate(c Prepare) Prepare {
	c = c.withRunSearch(s)
	tx := &draft{s: s}
	user, known := s.User(c.Actor())
	op := s.Operation(c.Request.Operation, c.Request.Version)
	if !known || op == nil || tx.exceedsRecordLimit(int64(len(c.Request.Payload))) {
		return c
	}
	contract := op.Contract
	x := &evaluation{contract: contract, keyed: s.keyContract(contract), invalid: c.validate(contract), rules: s.rules, format: s.Format()}
	c.evaluation = x
	if x.invalid != nil {
		return c
	}
	if len(contract.ReferenceFields()) > 0 {
		tx.s = s.Reading()
	}
	var refusal *wire.Error
	x.references, refusal = tx.resolveReferences(c, contract)
	if refusal != nil {
		return c
	}
	x.terms = c.computeTerms(contract, x.keyed, x.references)
	if x.terms.refusal != nil {
		return c
	}
	e := &Effect{Prepared: &events.Prepared{Context: s.sealContext(user, c.TokenID, c.Request.SealedContext),
		Binding: events.Binding{Resource: x.terms.resource, TaskID: c.Request.TaskID, OperationVersion: contract.Version, MaxCost: x.terms.bound}}}
	x.verdict = c.evaluatePolicy(s, user, e, contract)
	return c
}

// cachedEvaluation returns the cached evaluation if it was computed with the given contract, or nil
// otherwise.
func (c Prepare) cachedEvaluation(contract *operation.Contract) *evaluation {
	if x := c.evaluation; x != nil && x.contract == contract {
		return x
	}
	return nil
}

// validate refuses a payload that violates the schema or is too complex.
func (c Prepare) validate(contract *operation.Contract) *wire.Error {
	if x := c.cachedEvaluation(contract); x != nil {
		return x.invalid
	}
	err := contract.Validate(c.Payload)
	if err == nil {
		err = policy.CheckFields(contract.Exposed(c.Payload))
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, operation.ErrTooComplex), errors.Is(err, policy.ErrTooComplex):
		return wire.FieldError(wire.InvalidPayload, "payload", err.Error())
	}
	return wire.FieldError(wire.InputSchemaViolation, "payload", err.Error())
}

// computeTerms checks the conditions for a valid payload, and computes its resource, business key
// and cost bound.
func (c Prepare) computeTerms(contract, keyed *operation.Contract, references events.References) *contractTerms {
	if x := c.cachedEvaluation(contract); x != nil && x.terms != nil && x.keyed == keyed && equalReferences(x.references, references) {
		return x.terms
	}
	payload := c.Payload
	if len(references) > 0 {
		payload = payload.WithReferences(references)
	}
	// The owner's message explains more than a missing value does, so the conditions come first.
	if err := contract.CheckConditions(payload); err != nil {
		return &contractTerms{refusal: wire.NewError(wire.ConditionUnmet, err.Error())}
	}
	if err := contract.CheckReferences(payload); err != nil {
		return &contractTerms{refusal: wire.FieldError(wire.InputSchemaViolation, "payload", err.Error())}
	}
	resource, err := contract.ResourceOfStep(payload, *c.Request.CausalID)
	if err != nil {
		return &contractTerms{refusal: wire.FieldError(wire.InputSchemaViolation, "payload", "cannot compute the resource from the payload: "+err.Error())}
	}
	key, err := businessKeyOf(keyed, contract, payload)
	if err != nil {
		return &contractTerms{refusal: wire.FieldError(wire.InputSchemaViolation, "payload", "cannot compute the business key from the payload: "+err.Error())}
	}
	bound, err := contract.Bound(payload)
	if err != nil {
		return &contractTerms{refusal: wire.FieldError(wire.CostUnbounded, "payload", err.Error())}
	}
	return &contractTerms{resource: resource, key: key, bound: bound}
}

func equalReferences(a, b events.References) bool {
	return maps.EqualFunc(a, b, func(x, y events.Reference) bool {
		return x.EffectID == y.EffectID && x.ProviderRef == y.ProviderRef && bytes.Equal(x.Result, y.Result) &&
			x.Operation == y.Operation && x.Resource == y.Resource && x.Outcome == y.Outcome && maps.Equal(x.Cost, y.Cost)
	})
}

// evaluatePolicy evaluates the policy for e, the effect that c prepares.
func (c Prepare) evaluatePolicy(s *State, user events.User, e *Effect, contract *operation.Contract) *verdict {
	if x := c.cachedEvaluation(contract); x != nil && x.verdict != nil && x.rules == s.rules && x.format == s.Format() &&
		equalReferences(x.references, e.Prepared.Binding.References) {
		return x.verdict
	}
	seen := s.policyContext(e, contract)
	seen.Payload, seen.Exposed = contract.Exposed(c.Payload), nil
	return s.policyVerdict(user, contract, seen)
}

func (s *State) policyVerdict(user events.User, contract *operation.Contract, seen policy.Context) *verdict {
	commit, request := s.authorize(policy.ActionCommit, user, contract, seen)
	if commit.Allow {
		return &verdict{commit: commit, request: request.JSON()}
	}
	if asked, request := s.authorize(policy.ActionRequestApproval, user, contract, seen); asked.Allow {
		return &verdict{approvalRequest: &request}
	}
	if s.rules.policy == nil {
		return &verdict{}
	}
	return &verdict{errors: s.rules.policy.Failures(request), refusal: s.rules.policy.Refusal(request, true)}
}

// denialErrors returns the policy evaluation errors to record when e is denied by the policy. It
// returns nil if e is being ended for any other reason.
func (tx *draft) denialErrors(e *Effect, reason events.Reason) []events.PolicyError {
	switch {
	case reason != events.ReasonPolicyDenied:
		return nil
	case tx.verdict != nil && tx.d.EffectID == e.ID:
		return tx.verdict.errors
	}
	return tx.s.policyErrors(e)
}
