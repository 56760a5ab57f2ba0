package aggregate

import (
	"cmp"
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Requests
//
// A request must be fixed before anyone authorizes it, so that the action that is sent is the one
// that was allowed. [Prepare] validates it and records a binding: the operation's version, the
// digests of the payload and the caller's context, the task, the maximum cost, the expiry and the
// idempotency key.
//
// For example, a producer requests a refund of USD 50 as the step "refund" of the run "order-17".
// The step is new, so the ledger binds an effect and asks the policy. The effect gets a permit,
// waits for an approval, or is refused. A submit also admits a permitted effect in the same
// decision.
//
// A step is a run ID and a causal ID, and each of its attempts is an effect. That pair identifies
// at most one effect in a tenant (A4), so a request for a known step goes to repeat.go, retry.go or
// replacement.go. An effect is prepared only if it meets its operation's conditions (A18).
//
// request_binding.go has the context, the expiry, required guarantees, the idempotency key and
// previews. request_evaluation.go validates the payload, and evaluates the contract's expressions
// and the policy. request_reference.go handles payloads that refer to other effects,
// request_runs.go the runs that share their steps, and request_arithmetic.go the contracts of log
// format 1. See specification sections 3, 6, 13.
//
// Replay: Apply reaches [State.taskEndReason], [State.stepKeys], [State.isReadOnly],
// [Prepare.validate], [Prepare.computeTerms] and nearly all of request_reference.go. The rest only
// decides new commands or builds views. aggregate/audit rechecks the binding in its prepare.go and
// reference.go, which need the same change. It does not recheck the ledger's capacity, or
// `run_prefix`, which is not in the log.

// decide creates the effect's binding and evaluates the policy to issue a permit. If Admit is set,
// it also admits the effect.
func (c Prepare) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	c = c.withLedgerTimes(tx)
	if c.Queued != 0 && !tx.s.IsRequester(c.Actor(), c.Queued) {
		return wire.NewError(wire.Forbidden, "the request was queued by a different user who previously had this name")
	}
	if refusal := c.checkRunKind(tx); refusal != nil {
		return refusal
	}
	if refusal := c.checkSharedStep(tx); refusal != nil {
		return refusal
	}
	known := tx.s.Causal(c.Tenant, *c.Request.RunID, *c.Request.CausalID)
	switch {
	case known == nil:
		return c.beginStep(tx, user)
	case c.isBegin():
		return c.continueCall(tx, user, tx.s.step(known))
	case known.Principal != c.Principal:
		return foreignRunError()
	case known.Retry != nil:
		return wire.FieldError(wire.BindingMismatch, "causal_id", "this ID is reserved for a retry attempt; submit the "+
			"request with the step's original \"causal_id\"")
	}
	attempts := tx.s.step(known)
	c = c.withLostAttemptResolved(tx.s, attempts)
	if refusal := c.continueStep(tx, user, attempts); refusal != nil {
		return c.stopAfterRefusal(tx, known, refusal)
	}
	return nil
}

// withLedgerTimes converts the times in c to ledger time. It keeps the wall-clock time of the request, by
// which corrections are ordered.
func (c Prepare) withLedgerTimes(tx *draft) Prepare {
	clock := tx.s.head.Clock
	c.requestedAt = cmp.Or(c.Queued, clock.WallTime(cmp.Or(c.ReceivedAt, tx.in.At)))
	c.Queued, c.ExpiresAt = clock.PastLedgerTime(c.Queued, tx.in.At), clock.LedgerTime(c.ExpiresAt)
	return c
}

// beginStep decides a request whose step has no attempt.
func (c Prepare) beginStep(tx *draft, user events.User) (refusal *wire.Error) {
	switch {
	case c.retriesOtherStep(tx.s):
		return wire.FieldError(wire.BindingMismatch, "retry_of", "the effect belongs to another run or step; to retry it, use its own "+
			"\"run_id\" and \"causal_id\"")
	case c.beginFromGap(tx, user):
		return nil
	case c.Replaces != "":
		refusal = c.foreignAttemptError(tx.s)
	default:
		refusal = c.create(tx, user)
	}
	if refusal != nil && tx.d.EffectID == "" {
		c.revealWithoutEffect(tx)
	}
	return refusal
}

// continueStep decides a request for an existing step: a replacement, a retry or a repeat.
func (c Prepare) continueStep(tx *draft, user events.User, attempts step) *wire.Error {
	if c.Replaces != "" && !attempts.has(c.Replaces) {
		return c.foreignAttemptError(tx.s)
	}
	isMatch := c.matches(tx.s, attempts)
	if !isMatch && c.Sealing.PayloadSHA256 == "" && tx.s.Protects(c.Request.Operation) {
		tx.d.Seal = true
		return nil
	}
	if !isMatch && c.Sealing.lacksKey(tx.s.head.Keys) {
		refusal := wire.FieldError(wire.Unsupported, "causal_id", "this step already has an effect, but the node cannot tell whether this "+
			"request repeats it, because keys/payload.xk lacks one of the ledger's keys; look up the step's outcome, and do not use a new step")
		return tx.s.ExplainUndecided(c, refusal, tx.in.At)
	}
	if refusal := c.checkNotWithdrawnSince(tx.s, attempts); refusal != nil {
		return refusal
	}
	if c.continueFromGap(tx, user, attempts) {
		return nil
	}
	if previous := tx.s.attemptToReplace(c, attempts, tx.in.At); previous != nil {
		return c.replace(tx, user, previous)
	}
	if !isMatch || c.revivesStoppedRequest(tx.s, attempts, tx.in.At) {
		return c.mismatchError(tx.s, attempts, tx.in.At)
	}
	if e := tx.s.attemptToStop(c, attempts); e != nil { // c returns to a stopped payload that cannot be replaced
		tx.stopRequest(c, e)
		if e.State == wire.StateDispatched {
			return c.mismatchError(tx.s, attempts, tx.in.At)
		}
	}
	if previous := tx.s.attemptToRetry(c, attempts, tx.in.At); previous != nil {
		return c.retry(tx, user, previous, len(attempts))
	}
	return c.replyToRepeat(tx, attempts.latest())
}

func foreignRunError() *wire.Error {
	return wire.FieldError(wire.UnknownRun, "run_id", "a run belongs to its first user, and another user began this one; only that user "+
		"can repeat its steps, and different work needs another run name")
}

// create prepares a new effect, which is a step's first attempt, a retry or a replacement.
func (c Prepare) create(tx *draft, user events.User) *wire.Error {
	if refusal := tx.checkToken(c.Caller, c.TokenID); refusal != nil {
		return refusal
	}
	if refusal := tx.checkRunOpen(c.Caller, *c.Request.RunID); refusal != nil {
		return refusal
	}
	chain, refusal := tx.lookupUsableTask(c.Caller, c.Request.TaskID)
	if refusal != nil {
		return refusal
	}
	if refusal := pausedError(c.refusingPause(tx.s, c.Request.Operation, c.Request.Version, c.Request.TaskID)); refusal != nil && !c.ignoresPause {
		return refusal
	}
	c = c.withLoggedCallDigest(tx)
	if tx.d.Seal {
		return nil
	}
	prepared, refusal := c.buildPrepared(tx, user, chain)
	if refusal != nil || tx.d.Seal {
		return refusal
	}
	return c.evaluateAndEmit(tx, user, chain, prepared)
}

// replyToRepeat replies to a repeated request with the latest attempt of its step.
func (c Prepare) replyToRepeat(tx *draft, latest *Causal) *wire.Error {
	tx.d.EffectID, tx.mayRepeat = latest.EffectID, true
	if latest.Collected {
		tx.d.Collected = latest
		return nil
	}
	e := tx.s.Effect(latest.EffectID)
	if e == nil || !c.Admit {
		return nil
	}
	if c.isBegin() && !tx.s.MaySee(c.Caller, e) {
		tx.d.Frozen = true
		return nil
	}
	c.Request.CausalID = &latest.CausalID
	if mismatch := c.repeatMismatch(tx.s, e); mismatch != "" {
		tx.d.Frozen, tx.d.AdmitError = true, tx.s.explainFrozenRepeat(e, mismatch, tx.in.At)
		return nil
	}
	e = tx.recordLapse(e)
	switch e.State {
	case wire.StateRefused:
		return RefusalError(e.Refused.Reason)
	case wire.StatePermitted:
		return tx.admitUnlessPaused(e, e.Actor(), c.refusingPause(tx.s, e.Operation(), e.Prepared.Binding.OperationVersion, e.TaskID()))
	}
	return nil
}

// checkRunOpen checks that the caller may add an effect to a run.
func (tx *draft) checkRunOpen(c Caller, id events.RunID) *wire.Error {
	run := tx.s.Run(c.Tenant, id)
	switch {
	case run == nil, run.IsShared:
		return nil
	case !tx.s.Began(run, c):
		return foreignRunError()
	case run.Cancelled:
		return wire.FieldError(wire.RunCancelled, "run_id", "the run was cancelled")
	case run.Outcome != "":
		return wire.FieldError(wire.RunFinished, "run_id", "the run has already finished")
	}
	return nil
}

// lookupUsableTask returns a task and its ancestors, provided that the caller may currently use the
// task.
func (tx *draft) lookupUsableTask(c Caller, id events.TaskID) ([]*Task, *wire.Error) {
	chain := tx.s.taskWithAncestors(c.Tenant, id)
	if len(chain) == 0 || !tx.s.Holds(chain[0], c.Actor()) {
		return nil, wire.NoSuchTask("task_id")
	}
	return chain, tx.checkTaskOpen(chain, "task_id")
}

// checkTaskOpen returns an error if the task or any of its ancestors is closed or expired.
func (tx *draft) checkTaskOpen(chain []*Task, field string) *wire.Error {
	switch tx.s.taskEndReason(chain, tx.in.At) {
	case events.ReasonTaskClosed:
		return wire.FieldError(wire.TaskClosed, field, "the task or one of its ancestors is closed")
	case events.ReasonExpired:
		return wire.FieldError(wire.Expired, field, "the task or one of its ancestors has expired")
	}
	return nil
}

// taskEndReason returns the reason why a task no longer authorizes effects, or "" if the task is
// still open.
func (s *State) taskEndReason(chain []*Task, at events.Instant) events.Reason {
	for _, task := range chain {
		if task.Closed != nil {
			return events.ReasonTaskClosed
		}
	}
	for _, task := range chain {
		if at >= task.ExpiresAt {
			return events.ReasonExpired
		}
	}
	return ""
}

// buildPrepared checks a request against its operation, and builds the event `prepared`. An error identifies the
// offending field. It returns nil if the payload must be sealed first.
func (c Prepare) buildPrepared(tx *draft, user events.User, chain []*Task) (*events.Prepared, *wire.Error) {
	contract, refusal := c.chooseContract(tx)
	if refusal != nil {
		return nil, refusal
	}
	// report an oversized payload before any other payload error
	if tx.exceedsRecordLimit(int64(len(c.Request.Payload))) {
		return nil, tx.recordTooLarge("payload", "the payload")
	}
	wanted := requiredGuarantees(c.Request.Require, chain)
	if lacks := contract.Withholds(wanted); len(lacks) > 0 {
		return nil, wire.FieldError(wire.Unsupported, "operation", describeMissingGuarantees(contract, lacks, chain))
	}
	tx.d.Seal = contract.Payload == operation.PayloadProtected && c.Sealing.PayloadSHA256 == ""
	if tx.d.Seal {
		return nil, nil
	}
	binding, refusal := c.bindTerms(tx, contract)
	if refusal != nil {
		return nil, refusal
	}
	requested := c.requestedExpiry(tx.in.At)
	binding.ExpiresAt = min(limitExpiry(c.contractExpiry(contract, tx.in.At), user, chain), cmp.Or(requested, Never), tx.s.Recognized(contract),
		tx.s.tokenExpiry(c.TokenID))
	if requested != 0 && requested <= tx.in.At {
		return nil, wire.FieldError(wire.Expired, "expires_at", "must be later than the current ledger time")
	}

	// These are the first three steps of docs/core-path.md.
	prepared := c.payloadFields(contract)
	prepared.Context = tx.s.sealContext(user, c.TokenID, c.Request.SealedContext)
	prepared.Binding = c.buildBinding(tx, binding, prepared)
	prepared.BindingDigest = events.DigestOf(&prepared.Binding)

	prepared.Require, prepared.OnPermit = wanted, events.OnPermitHold
	if c.Admit && !c.isBegin() { // an approval alone does not start a call
		prepared.OnPermit = events.OnPermitAdmit
	}
	prepared.Traceparent, prepared.Tracestate, prepared.RequestedExpiry = c.Traceparent, c.Tracestate, requested
	if c.isClosedOut(tx.s.contract(&prepared.Binding)) {
		prepared.QueuedAt = c.Queued
	}
	return prepared, nil
}

// chooseContract returns the version of the operation that the request names, if it can take a new effect.
func (c Prepare) chooseContract(tx *draft) (*operation.Contract, *wire.Error) {
	r := &c.Request
	op := tx.s.Operation(r.Operation, r.Version)
	switch {
	case op == nil && len(tx.s.rules.versions[r.Operation]) > 0 && r.Version == 0:
		return nil, wire.FieldError(wire.OperationRetired, "operation", "every version of this operation has been retired")
	case op == nil:
		return nil, wire.FieldError(wire.UnknownOperation, "operation", "no such operation or version is registered")
	case op.Retired:
		return nil, wire.FieldError(wire.OperationRetired, "operation", "this version of the operation has been retired")
	}
	if refusal := cmp.Or(c.checkPerformer(op), c.checkOpen(tx.s, op)); refusal != nil {
		return nil, refusal
	}
	if refusal := tx.checkRecognized(op.Contract); refusal != nil {
		return nil, refusal
	}
	if c.Queued != 0 && c.fromGap == nil && tx.s.deduplicatedUntil(tx.s.head.Gap, op.Contract, c.Queued) <= tx.in.At {
		return nil, wire.FieldError(wire.Unsupported, "operation", "the request was already in the queue when part of the "+
			"ledger's history was lost, so it may have taken effect; check with the service, and resubmit the "+
			"request only if it did not take effect")
	}
	return op.Contract, nil
}

// bindTerms validates the payload, and returns a binding with only the members that follow from it and the contract.
func (c Prepare) bindTerms(tx *draft, contract *operation.Contract) (events.Binding, *wire.Error) {
	r := &c.Request
	if refusal := c.validate(contract); refusal != nil {
		return events.Binding{}, refusal
	}
	if refusal := c.checkArithmetic(tx.s, contract); refusal != nil {
		return events.Binding{}, refusal
	}
	if err := contract.CheckPrecondition(r.Precondition); errors.Is(err, operation.ErrNoPrecondition) {
		return events.Binding{}, wire.FieldError(wire.PreconditionRequired, "precondition", err.Error())
	} else if err != nil {
		return events.Binding{}, wire.FieldError(wire.PreconditionUnsupported, "precondition", err.Error())
	}
	references, refusal := tx.resolveReferences(c, contract)
	if refusal != nil {
		return events.Binding{}, refusal
	}
	terms := c.computeTerms(contract, tx.s.keyContract(contract), references)
	if terms.refusal != nil {
		return events.Binding{}, terms.refusal
	}
	if r.MaxCost != nil {
		for _, u := range sortedUnits(terms.bound) {
			if terms.bound[u] > r.MaxCost[u] {
				return events.Binding{}, wire.FieldError(wire.BudgetExceeded, "max_cost."+string(u), "the amount is lower than the operation's "+
					"maximum cost for this payload")
			}
		}
	}
	return events.Binding{Operation: contract.Name, OperationVersion: contract.Version, OperationDigest: contract.Digest, Adapter: contract.Adapter(),
		Resource: terms.resource, BusinessKey: terms.key, MaxCost: terms.bound, Precondition: r.Precondition, References: references}, nil
}

// buildBinding completes the result of [Prepare.bindTerms]. It gives the effect its ID and its idempotency key, and
// ties it to the frozen payload and the sealed context in p.
func (c Prepare) buildBinding(tx *draft, b events.Binding, p *events.Prepared) events.Binding {
	b.V, b.EffectID = events.Format, events.EffectID(tx.nextID())
	b.PayloadSHA256, b.ContextSHA256 = p.Binding.PayloadSHA256, events.DigestOf(&p.Context)
	b.TaskID, b.PolicyRevision = c.Request.TaskID, tx.s.rules.revision
	b.IdempotencyKey = tx.s.stepKey(p.Context.Tenant, p.Context.RunID, p.Context.CausalID, 0)
	if c.previous != nil {
		b.Retry, b.IdempotencyKey = c.previous.nextRetry(), c.previous.Prepared.Binding.IdempotencyKey
	}
	if c.replaced != nil {
		tx.s.linkReplacement(&b, c.replaced, tx.in.At)
	}
	if c.fromGap != nil {
		c.bindListedKey(tx.s, &b)
	}
	return b
}

// evaluateAndEmit evaluates the policy for a binding and emits the resulting events.
func (c Prepare) evaluateAndEmit(tx *draft, user events.User, chain []*Task, p *events.Prepared) *wire.Error {
	about := &Effect{ID: p.Binding.EffectID, Tenant: c.Tenant, Principal: c.Principal, Prepared: p}
	tx.verdict = c.evaluatePolicy(tx.s, user, about, tx.s.contract(&p.Binding).Contract)
	if c.fromGap != nil {
		return c.emitFromGap(tx, user, about)
	}
	permit, approvalRequest, ends := tx.authorizeNew(about, user, chain, c.Credential)
	if permit != nil {
		if refusal := tx.checkUnreviewedCall(about, c.Sealing); refusal != nil {
			return refusal
		}
	}
	var needsPreview *operation.Contract
	// Attach a preview if someone will review the effect before it is committed.
	awaitsProducer := permit != nil && !c.Admit
	if approvalRequest != nil || awaitsProducer {
		needsPreview = c.attachPreview(tx, user, about)
	}
	prepared, permitted := tx.encodeEvent(eventEnvelope{actor: c.Actor(), effect: about}, *p), encodedEvent{}
	if permit != nil {
		permitted = tx.encodeEvent(eventEnvelope{actor: events.SystemActor, effect: about}, events.Permitted{Permit: *permit})
	}
	if refusal := tx.checkCapacity(about, int64(len(prepared.encoded)), int64(len(permitted.encoded)), approvalRequest); refusal != nil {
		return refusal
	}
	if refusal := c.checkQuota(tx, about, permit, ends); refusal != nil {
		return refusal
	}
	if needsPreview != nil {
		tx.d.Preview, tx.d.References = needsPreview, p.Binding.References
		return nil
	}
	if permit != nil && tx.requestCredential(c.Credential, tx.s.contract(&p.Binding).Contract) {
		return nil
	}
	if p.PayloadRef != "" {
		// The payload of a refused effect is needed only if its request can still be sent.
		canBeReissued := ends == events.ReasonPolicyDenied && !c.isBegin() && tx.s.survivesPolicyDenial(about)
		isNeeded := ends == "" || ends == events.ReasonExpired || canBeReissued
		tx.d.Seal = !c.Sealing.Stored && isNeeded
		if tx.d.Seal {
			return nil
		}
	}
	// Most decisions emit three events: prepared, permitted and admitted.
	tx.d.Events, tx.d.Encoded = slices.Grow(tx.d.Events, 3), slices.Grow(tx.d.Encoded, 3)
	tx.push(prepared)
	e := tx.s.Effect(about.ID)
	tx.d.EffectID = e.ID
	switch {
	case approvalRequest != nil:
		return nil
	case permit == nil:
		tx.terminateEffect(e, events.SystemActor, ends)
		tx.recordRevealedKey(e.Tenant, e.Operation(), tx.s.stepKeysOf(e), e.BusinessKey())
		if c.Admit {
			return RefusalError(ends)
		}
		return nil
	}
	tx.push(permitted)
	if c.Admit {
		// The other admission checks have already passed above.
		return tx.consumePermit(tx.s.Effect(e.ID), e.Actor())
	}
	return nil
}

// authorizeNew applies the policy's verdict and the owner's controls to a new effect. It returns exactly
// one of a permit, the request for an approval, and the reason for a refusal.
func (tx *draft) authorizeNew(e *Effect, producer events.User, chain []*Task, credential Credential) (*events.Permit, *policy.Request, events.Reason) {
	permit := tx.issuePolicyPermit(e, chain, credential)
	if permit == nil && tx.verdict.approvalRequest == nil {
		return nil, nil, events.ReasonPolicyDenied
	}
	switch controls := tx.applyControls(e, producer); {
	case controls.refusal != "":
		return nil, nil, controls.refusal
	case e.ExpiresAt() <= tx.in.At: // it has expired in the queue
		return nil, nil, events.ReasonExpired
	case controls.waits:
		_, request := tx.s.evaluateApprovalRequest(e, producer)
		return nil, &request, ""
	}
	return permit, tx.verdict.approvalRequest, ""
}

// checkCapacity checks that a new effect fits within the ledger's limits, given the
// sizes of its `prepared` and `permitted` events. The ledger never removes live records to free
// space. Once an effect has a permit, its later events are never refused for lack of space.
func (tx *draft) checkCapacity(e *Effect, prepared, permitted int64, approvalRequest *policy.Request) *wire.Error {
	limits, live := tx.s.head.Limits, tx.s.Held()+prepared+permitted+tx.s.admissionSpace(e)
	largest := max(prepared, permitted)
	// Estimate the size of the approval record, which will contain the policy request and an
	// escaped copy of the approver's statement.
	if approvalRequest != nil {
		statement := tx.s.buildApprovalStatement(e, policy.DecisionApprove, "", 0).Text()
		size := len(approvalRequest.JSON()) + 2*len(statement) + 8192
		if lifts := tx.s.requiredLifts(e, tx.in.At); !lifts.IsZero() {
			// The lifted controls appear in both the statement and the authorization.
			size += 3 * encodedSize(&lifts)
		}
		largest = max(largest, int64(size))
	}
	switch {
	case tx.exceedsRecordLimit(largest):
		return tx.recordTooLarge("payload", "the encoded record")
	case limits.EffectRecords > 0 && tx.s.records >= limits.EffectRecords:
		return wire.NewError(wire.CapacityExhausted, "the ledger has reached its maximum number of effect records")
	case limits.LiveBytes > 0 && live > limits.LiveBytes-tx.s.backlogReserve(e.Actor()):
		return liveBytesError()
	}
	return nil
}
