package aggregate

import (
	"errors"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// decide binds one effect exactly, asks the owner's policy for its permit and,
// with Admit, admits it.
func (c Prepare) decide(t *draft) *wire.Error {
	user, refusal := t.user(c.Caller, events.RoleProducer)
	if refusal != nil {
		return refusal
	}
	if c.Queued != 0 && !t.s.asked(c.Actor(), c.Queued) {
		return wire.NewError(wire.Forbidden, "a former user of this name has asked for it")
	}
	if c.Retry && t.s.Format() < 3 {
		return wire.FieldError(wire.Unsupported, "retry", "retries need log format 3; run effectd ledger upgrade")
	}
	known := t.s.Causal(c.Tenant, *c.Request.RunID, *c.Request.CausalID)
	switch {
	case known == nil:
		return c.create(t, user)
	case known.Principal != c.Principal:
		return wire.NoSuchRun()
	case known.Retry != nil:
		return wire.FieldError(wire.BindingMismatch, "causal_id", "this is the name of a retry; submit under the step's original causal_id")
	}
	attempts := t.s.step(known)
	if !c.matches(t.s, attempts) {
		if t.d.Seal = c.Sealing.PayloadSHA256 == "" && t.s.Protects(c.Request.Operation); t.d.Seal {
			return nil
		}
		return wire.FieldError(wire.BindingMismatch, "causal_id", "run_id and causal_id name another request")
	}
	if previous := t.s.retried(c, attempts, t.in.At); previous != nil {
		return c.retry(t, user, previous, len(attempts))
	}
	return c.repeat(t, attempts.latest())
}

// create prepares a new effect, which is a step's first attempt or a retry.
func (c Prepare) create(t *draft, user events.User) *wire.Error {
	if refusal := t.runTakes(c.Caller, *c.Request.RunID); refusal != nil {
		return refusal
	}
	chain, refusal := t.heldTask(c.Caller, c.Request.TaskID)
	if refusal != nil {
		return refusal
	}
	prepared, refusal := c.bind(t, user, chain)
	if refusal != nil || t.d.Seal {
		return refusal
	}
	return c.record(t, user, chain, prepared)
}

// repeat replies to a repeated request with the latest attempt of its step.
func (c Prepare) repeat(t *draft, latest *Causal) *wire.Error {
	t.d.EffectID, t.d.Repeat = latest.EffectID, true
	if latest.Collected {
		t.d.Collected = latest
		return nil
	}
	e := t.s.Effect(latest.EffectID)
	if e == nil || !c.Admit {
		return nil
	}
	c.Request.CausalID = &latest.CausalID
	if t.d.Frozen = !t.s.Owned(e) || !sealedEqual(&e.Prepared.Context, c.Request.SealedContext); t.d.Frozen {
		return nil
	}
	switch e = t.lapse(e); e.State {
	case wire.StateRefused:
		return RefusalError(e.Refused.Reason)
	case wire.StatePermitted:
		return t.admit(e)
	}
	return nil
}

// runTakes checks that a run may get another effect from the caller.
func (t *draft) runTakes(c Caller, id events.RunID) *wire.Error {
	run := t.s.Run(c.Tenant, id)
	switch {
	case run == nil:
		return nil
	case !t.s.Began(run, c):
		return wire.NoSuchRun()
	case run.Cancelled:
		return wire.FieldError(wire.RunCancelled, "run_id", "the run was cancelled")
	case run.Outcome != "":
		return wire.FieldError(wire.RunFinished, "run_id", "the run has its outcome")
	}
	return nil
}

// heldTask is the ancestry of a task that the caller may use now.
func (t *draft) heldTask(c Caller, id events.TaskID) ([]*Task, *wire.Error) {
	chain := t.s.ancestry(c.Tenant, id)
	if len(chain) == 0 || !t.s.Holds(chain[0], c.Actor()) {
		return nil, wire.NoSuchTask("task_id")
	}
	return chain, t.alive(chain, "task_id")
}

// alive refuses a task that gives no authority any more.
func (t *draft) alive(chain []*Task, field string) *wire.Error {
	switch t.s.taskEnded(chain, t.in.At) {
	case events.ReasonTaskClosed:
		return wire.FieldError(wire.TaskClosed, field, "the task, or an ancestor of it, is closed")
	case events.ReasonExpired:
		return wire.FieldError(wire.Expired, field, "the task, or an ancestor of it, is expired")
	}
	return nil
}

// taskEnded says why a task gives no authority any more; empty if it does.
func (s *State) taskEnded(chain []*Task, at events.Instant) events.Reason {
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

// bind builds the exact binding, or says which field of the request forbids it.
func (c Prepare) bind(t *draft, user events.User, chain []*Task) (*events.Prepared, *wire.Error) {
	r := &c.Request
	op := t.s.Operation(r.Operation, r.Version)
	switch {
	case op == nil && len(t.s.rules.versions[r.Operation]) > 0 && r.Version == 0:
		return nil, wire.FieldError(wire.OperationRetired, "operation", "every version of the operation is retired")
	case op == nil:
		return nil, wire.FieldError(wire.UnknownOperation, "operation", "no such operation or version is registered")
	case op.Retired:
		return nil, wire.FieldError(wire.OperationRetired, "operation", "the operation version is retired")
	}
	if r.Subject != nil && t.s.Format() < 2 {
		return nil, wire.FieldError(wire.Unsupported, "subject", "the log cannot hold it in format 1: effectd ledger upgrade")
	}
	recognized := t.s.Recognized(op.Contract)
	if recognized <= t.in.At {
		return nil, wire.FieldError(wire.Unsupported, "operation", "a part of the ledger's history is missing, and the service may do again what was done there: "+
			"the owner allows that by name, with effectd ledger confirm-place --allow "+string(op.Contract.Name))
	}
	if c.Queued != 0 && t.s.head.Gap.recognized(op.Contract, c.Queued) <= t.in.At {
		return nil, wire.FieldError(wire.Unsupported, "operation", "it waited in the queue when a part of the ledger's history was lost, and may have been done since: "+
			"find out from the service, and ask for it again if it was not")
	}
	if t.exceeds(int64(len(r.Payload))) { // before what else would be wrong with one so long
		return nil, wire.FieldError(wire.RecordTooLarge, "payload", "it exceeds the limit of the ledger for a record")
	}
	contract := op.Contract
	wanted := wantedOf(r.Require, chain)
	if refusal := t.mayRequire(wanted); refusal != nil {
		return nil, refusal
	}
	if lacks := contract.Withholds(wanted); len(lacks) > 0 {
		return nil, wire.FieldError(wire.Unsupported, "operation", withheld(contract, lacks, chain))
	}
	if t.d.Seal = contract.Payload == operation.PayloadProtected && c.Sealing.PayloadSHA256 == ""; t.d.Seal {
		return nil, nil
	}
	if refusal := c.validate(contract); refusal != nil {
		return nil, refusal
	}
	if err := contract.CheckPrecondition(r.Precondition); errors.Is(err, operation.ErrNoPrecondition) {
		return nil, wire.FieldError(wire.PreconditionRequired, "precondition", err.Error())
	} else if err != nil {
		return nil, wire.FieldError(wire.PreconditionUnsupported, "precondition", err.Error())
	}
	references, refusal := t.references(c, contract)
	if refusal != nil {
		return nil, refusal
	}
	terms := c.termsOf(contract, references)
	if terms.refusal != nil {
		return nil, terms.refusal
	}
	resource, bound := terms.resource, terms.bound
	if r.MaxCost != nil {
		for _, u := range sortedUnits(bound) {
			if bound[u] > r.MaxCost[u] {
				return nil, wire.FieldError(wire.BudgetExceeded, "max_cost."+string(u), "the bound of the operation is higher")
			}
		}
	}
	expires := min(c.expiry(t, user, contract.Lifetime(r.Precondition != nil), chain), recognized)
	if expires <= t.in.At {
		return nil, wire.FieldError(wire.Expired, "expires_at", "it is not in the future of ledger time")
	}
	ctx := t.s.sealContext(user, r.SealedContext)
	id := events.EffectID(t.id())
	prepared := c.keep(contract)
	payloadSHA256 := prepared.Binding.PayloadSHA256
	prepared.Binding = events.Binding{
		V: events.Format, EffectID: id,
		Operation: contract.Name, OperationVersion: contract.Version, OperationDigest: contract.Digest, Adapter: contract.Adapter(),
		PayloadSHA256: payloadSHA256, Resource: resource, Precondition: r.Precondition, References: references,
		ContextSHA256: events.DigestOf(&ctx), TaskID: r.TaskID, MaxCost: bound, ExpiresAt: expires,
		PolicyRevision: t.s.rules.revision, IdempotencyKey: t.s.idempotencyKey(id, payloadSHA256, &ctx),
	}
	if p := c.previous; p != nil {
		prepared.Binding.Retry, prepared.Binding.IdempotencyKey = p.nextRetry(), p.Prepared.Binding.IdempotencyKey
	}
	prepared.BindingDigest, prepared.Context, prepared.OnPermit = events.DigestOf(&prepared.Binding), ctx, events.OnPermitHold
	if c.Admit {
		prepared.OnPermit = events.OnPermitAdmit
	}
	prepared.Require = wanted
	if t.s.Format() >= 2 {
		prepared.Traceparent = c.Traceparent
	}
	if t.s.Format() >= 3 {
		prepared.Tracestate = c.Tracestate
	}
	return prepared, nil
}

// expiry is the earliest of what the request, the contract, the user's own time and the tasks
// allow.
func (c Prepare) expiry(t *draft, user events.User, longest time.Duration, chain []*Task) events.Instant {
	at := t.in.At.Add(longest)
	if c.ExpiresAt != 0 {
		at = min(at, c.ExpiresAt)
	}
	if user.ExpiresAt != 0 {
		at = min(at, user.ExpiresAt)
	}
	for _, task := range chain {
		at = min(at, task.ExpiresAt)
	}
	return at
}

// record appends what policy makes of the binding.
func (c Prepare) record(t *draft, user events.User, chain []*Task, p *events.Prepared) *wire.Error {
	about := &Effect{ID: p.Binding.EffectID, Tenant: c.Tenant, Principal: c.Principal, Prepared: p}
	t.verdict = c.verdictOn(t.s, user, about, t.s.contract(&p.Binding).Contract)
	permit, asks := t.policyPermit(about, chain, c.Credential), t.verdict.asks
	var unread *operation.Contract
	if asks != nil || permit != nil && !c.Admit { // somebody will look at it before it is committed
		unread = c.preview(t, user, about)
	}
	prepared, permitted := t.compose(subject{actor: c.Actor(), effect: about}, *p), composed{}
	if permit != nil {
		permitted = t.compose(subject{actor: events.SystemActor, effect: about}, events.Permitted{Permit: *permit})
	}
	if refusal := t.roomFor(about, int64(len(prepared.encoded)), int64(len(permitted.encoded)), asks); refusal != nil {
		return refusal
	}
	if unread != nil {
		t.d.Preview, t.d.References = unread, p.Binding.References
		return nil
	}
	if permit != nil && t.lacks(c.Credential, t.s.contract(&p.Binding).Contract) {
		return nil
	}
	if p.PayloadRef != "" {
		denied := permit == nil && asks == nil // nobody will ever need its payload
		if t.d.Seal = !c.Sealing.Stored && !denied; t.d.Seal {
			return nil
		}
	}
	t.d.Events, t.d.Encoded = slices.Grow(t.d.Events, 3), slices.Grow(t.d.Encoded, 3) // usually it is permitted and admitted, too
	t.push(prepared)
	e := t.s.Effect(about.ID)
	t.d.EffectID = e.ID
	switch {
	case asks != nil:
		return nil
	case permit == nil:
		t.end(e, events.SystemActor, events.ReasonPolicyDenied)
		if c.Admit {
			return RefusalError(events.ReasonPolicyDenied)
		}
		return nil
	}
	t.push(permitted)
	if c.Admit {
		return t.consume(t.s.Effect(e.ID)) // all else that admission wants was checked just now
	}
	return nil
}

// roomFor checks limits and quotas before a record comes to be, of so many bytes as
// it is prepared and permitted. Nothing live is ever removed to make room, and what
// follows the permit is never refused for want of it.
func (t *draft) roomFor(e *Effect, prepared, permitted int64, asks *policy.Request) *wire.Error {
	limits, live := t.s.head.Limits, t.s.Held()+prepared+permitted+t.s.admissionRoom(e)
	largest := max(prepared, permitted)
	if asks != nil { // the approval to come quotes the request, and a statement within a string
		statement := t.s.statementAbout(e, policy.DecisionApprove, "", 0).Text()
		largest = max(largest, int64(len(asks.JSON())+2*len(statement)+8192))
	}
	switch {
	case t.exceeds(largest):
		return wire.FieldError(wire.RecordTooLarge, "payload", "the encoded record exceeds the limit of the ledger")
	case limits.EffectRecords > 0 && t.s.records >= limits.EffectRecords:
		return wire.NewError(wire.CapacityExhausted, "the ledger holds its maximum of effect records")
	case limits.LiveBytes > 0 && live > limits.LiveBytes-t.s.backlogReserve(e.Actor()):
		return noLiveRoom()
	}
	held, _ := t.s.prepared.Get(string(e.Actor()))
	if limits.PreparedPerPrincipal > 0 && held >= limits.PreparedPerPrincipal {
		return wire.NewError(wire.QuotaExceeded, "the principal holds its maximum of prepared effects")
	}
	return nil
}

// authentication is how the NATS server knows every principal.
var authentication = events.Auth{Source: "nkey", Strength: "signature"}

// sealContext joins identity from the logged table with provenance from the
// request.
func (s *State) sealContext(u events.User, c wire.SealedContext) events.Context {
	ctx := events.Context{V: events.Format, Tenant: u.Tenant, Principal: u.Principal,
		Auth: authentication, RunID: *c.RunID, CausalID: *c.CausalID}
	if s.Format() >= 2 {
		ctx.Auth.UserID = u.Identity()
	}
	for _, f := range []struct {
		to   *string
		from *string
	}{{&ctx.Service, c.Service}, {&ctx.Session, c.Session}, {&ctx.Process, c.Process}, {&ctx.HostBinding, c.HostBinding}, {&ctx.Subject, c.Subject}} {
		if f.from != nil {
			*f.to = *f.from
		}
	}
	return ctx
}

// sealedEqual reports whether every sealed field stands in the request, equal;
// absent differs from present.
func sealedEqual(ctx *events.Context, c wire.SealedContext) bool {
	same := func(sealed string, given *string) bool {
		return given == nil && sealed == "" || given != nil && sealed != "" && *given == sealed
	}
	return c.RunID != nil && *c.RunID == ctx.RunID && c.CausalID != nil && *c.CausalID == ctx.CausalID &&
		same(ctx.Service, c.Service) && same(ctx.Session, c.Session) && same(ctx.Process, c.Process) && same(ctx.HostBinding, c.HostBinding) && same(ctx.Subject, c.Subject)
}
