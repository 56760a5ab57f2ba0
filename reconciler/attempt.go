package reconciler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// A runningAttempt holds the state of a reconciliation attempt in progress.
type runningAttempt struct {
	clock    aggregate.Clock
	effect   *aggregate.Effect
	contract *operation.Contract
	secrets  operation.Held
	input    operation.Input
	seal     func(events.Raw) string // may be nil
	began    events.Instant
	deadline time.Time
	hasTurn  bool // the next request has already waited for its turn
}

// performAttempt queries the service or resubmits the request, and then classifies the response.
// The result is inconclusive unless one of the contract's rules proves an outcome. If the service
// does not answer, the attempt does not count toward the attempt limit (see invariant R8).
func (r *Reconciler) performAttempt(ctx context.Context, e *aggregate.Effect, a *aggregate.Attempt, hasTurn bool) (end aggregate.EndAttempt) {
	evidence, isQuery := events.Evidence{Source: string(a.Method)}, a.Method == events.MethodQuery
	c := r.boundContract(e)
	if c == nil {
		return r.endUnanswered(evidence, "the effect's contract was not found in the log")
	}
	now, _ := r.ledger.Now()
	q := &runningAttempt{effect: e, contract: c, secrets: r.resolveSecrets(e, c), began: now, deadline: r.cfg.Now().Add(a.Deadline.Sub(now)),
		hasTurn: hasTurn, clock: r.ledger.State().Head().Clock}
	var found operation.Finding
	err := r.loadInput(ctx, q)
	q.input.IsClosed = r.ledger.State().DistrustsUnsafeRules(e)
	if err == nil && isQuery {
		found, err = r.query(ctx, q)
	} else if err == nil {
		found, err = r.resubmit(ctx, q)
	}
	r.delayRequests(e, c, found.Verdict.RetryAfter(found.Response, r.cfg.Now()))
	if err != nil {
		end = r.endInconclusive(evidence, err.Error())
		end.Unanswered = isQuery || errors.As(err, new(aggregate.NotSent))
	} else {
		end = r.judge(q, found, evidence, isQuery)
	}
	if !isQuery {
		r.keepResponse(q, found.Response, err != nil, end.Result.Outcome)
	}
	end.Result = end.Result.Kept(c, q.input.Payload, q.secrets.Values()).Sealed(c, q.seal)
	return end
}

// loadInput fills in `q.input` with the effect's payload and the other values that the contract's
// expressions can refer to.
func (r *Reconciler) loadInput(ctx context.Context, q *runningAttempt) error {
	e, b := q.effect, &q.effect.Prepared.Binding
	payload, err := r.cfg.Payload(ctx, e)
	// A job's result can still be queried if neither the query nor the matching rule reads the payload.
	shredded := errors.Is(err, sealed.ErrGone) && e.Accepted() && r.cfg.ReferenceConcealer != nil
	var conceal func(string) string
	if shredded {
		conceal, err = r.cfg.ReferenceConcealer(ctx, r.ledger.State(), e)
	}
	if err != nil {
		return aggregate.NotSent(err.Error())
	}
	q.input = operation.Input{Shredded: shredded, Exposed: e.Prepared.Exposed, ConcealReference: conceal, Payload: payload.WithReferences(b.References), Precondition: b.Precondition, Resource: b.Resource,
		EffectID: e.SentID(), IdempotencyKey: b.IdempotencyKey, ProviderRef: e.ProviderRef(), SentAt: q.clock.WallTime(e.SentAt()).Time(), Secret: q.secrets.Value}
	// A response that was cut, or that the rules could not read, might have matched one of them.
	if u := e.Unknown; u != nil && u.Evidence != nil && u.Evidence.Detail == (operation.Verdict{}).NoMatch() {
		q.input.SentStatus = u.Evidence.Status
	}
	if !shredded && q.contract.Payload == operation.PayloadProtected && q.contract.HasResult() && r.cfg.ResultSealer != nil {
		if q.seal, err = r.cfg.ResultSealer(ctx, e); err != nil {
			return aggregate.NotSent(err.Error())
		}
	}
	return nil
}

// query runs the contract's query, one page at a time. Before requesting each page, it checks that
// the attempt is still authorized (invariant R7).
func (r *Reconciler) query(ctx context.Context, q *runningAttempt) (operation.Finding, error) {
	q.input.FindsEarlierAttempts = q.effect.Settled == nil && r.ledger.State().QueryFindsOtherAttempts(q.effect)
	q.input.IsAboutJob = q.effect.Accepted()
	rendered := false
	found, err := q.contract.RunQuery(q.input, func(call operation.Call) (operation.Response, error) {
		rendered = true
		if err := r.awaitTurn(ctx, q); err != nil {
			return operation.Response{}, err
		}
		r.cfg.Pacer.AwaitSend(ctx, q.contract)
		if err := r.checkAuthority(q.effect); err != nil {
			return operation.Response{}, err
		}
		return r.cfg.Asker.Ask(ctx, call, q.deadline)
	})
	if err != nil && !rendered {
		err = errors.New("cannot render the query: " + err.Error())
	}
	return found, err
}

// awaitTurn waits until the operation's rate allows the attempt's next request (invariant R11).
func (r *Reconciler) awaitTurn(ctx context.Context, q *runningAttempt) error {
	if q.hasTurn {
		q.hasTurn = false
		return nil
	}
	for delay := r.cfg.Pacer.TakeResourceTurn(q.effect); delay > 0; delay = r.cfg.Pacer.TakeResourceTurn(q.effect) {
		if at := r.cfg.Now().Add(delay); at.After(q.deadline) || !wait.For(ctx, delay) {
			return aggregate.NotSent("nothing was sent: the resource's pacing allows no request before " +
				at.UTC().Format(time.RFC3339) + "; reconcile again then, or with a longer deadline")
		}
	}
	if err := r.cfg.Pacer.AwaitTurn(ctx, q.contract, q.deadline); err != nil {
		return aggregate.NotSent("nothing was sent: " + err.Error())
	}
	return nil
}

// resubmit resends the original request with the same idempotency key (invariant R4).
func (r *Reconciler) resubmit(ctx context.Context, q *runningAttempt) (found operation.Finding, err error) {
	e, c := q.effect, q.contract
	if r.hasUncertainSendTime(e) {
		return found, aggregate.NotSent("the clock may have been wrong when the effect was claimed, so nothing was sent")
	}
	if r.credentialFingerprint(e, c, q.secrets.Value) != e.Claim.CredentialSHA256 {
		return found, aggregate.NotSent("the operation's secrets have changed since the effect was claimed, so nothing was sent")
	}
	if err := r.awaitTurn(ctx, q); err != nil {
		return found, err
	}
	head := r.ledger.State().Head()
	if err := r.anchor.Mark(context.WithoutCancel(ctx), head.Seq, head.SHA256); err != nil {
		return found, aggregate.NotSent("the anchor could not be written, so nothing was sent")
	}
	r.cfg.Pacer.AwaitSend(ctx, c)
	if err := r.checkAuthority(e); err != nil {
		return found, err
	}
	if found.Response, err = r.cfg.Asker.Again(ctx, e, q.input.Payload, c, q.secrets.Value, q.deadline); err == nil {
		found.Verdict, found.Matched = c.ClassifyResubmit(found.Response, q.input)
	}
	return found, err
}

// judge converts the rules' verdict for a complete response into the end of the attempt.
func (r *Reconciler) judge(q *runningAttempt, found operation.Finding, evidence events.Evidence, isQuery bool) aggregate.EndAttempt {
	response, verdict := found.Response, found.Verdict
	evidence.Status, evidence.SHA256, evidence.Rule = response.Status, events.DigestBytes(response.Body), verdict.Rule
	switch {
	case !found.Matched && isQuery && isUnanswered(response.Status, verdict) && verdict.Aborted:
		return r.endUnanswered(evidence, fmt.Sprintf("the query was answered with status %d, but %s", response.Status, verdict.NoMatch()))
	case !found.Matched && isQuery && isUnanswered(response.Status, verdict):
		return r.endUnanswered(evidence, describeUnanswered(response.Status))
	case !found.Matched:
		return r.endInconclusive(evidence, verdict.NoMatch())
	}
	proof := evidence
	proof.At, proof.Named, proof.Result, proof.Detail = events.InstantOf(r.cfg.Now()), verdict.Named, verdict.Result, verdict.ResultError
	end := aggregate.EndAttempt{NoRecord: verdict.NoRecord, Result: aggregate.Result{Outcome: verdict.Outcome, Means: verdict.Means,
		Reason: events.ReasonReconciled, Evidence: proof, Cost: verdict.Cost, CostInvalid: verdict.CostInvalid, ProviderRef: verdict.ProviderRef, Retry: verdict.Retry}}
	if !isQuery {
		return end
	}
	if doubt := r.findDoubt(q, found, end); doubt != "" {
		return r.endUnanswered(evidence, doubt)
	}
	if doubt := findJobDoubt(q, verdict); doubt != "" {
		return r.endInconclusive(evidence, doubt)
	}
	if verdict.NotFound {
		end = r.endInconclusive(evidence, "the service has no record of the effect")
		end.NotFound = true
	}
	return end
}

func (r *Reconciler) endInconclusive(evidence events.Evidence, why string) aggregate.EndAttempt {
	evidence.At, evidence.Detail = events.InstantOf(r.cfg.Now()), why
	return aggregate.EndAttempt{Result: aggregate.Result{Evidence: evidence}}
}

// endUnanswered is like [Reconciler.endInconclusive], for an attempt that does not count (invariant R8).
func (r *Reconciler) endUnanswered(evidence events.Evidence, why string) aggregate.EndAttempt {
	end := r.endInconclusive(evidence, why)
	end.Unanswered = true
	return end
}

func (r *Reconciler) keepResponse(q *runningAttempt, response operation.Response, truncated bool, outcome events.Outcome) {
	if r.cfg.KeepResponse == nil || q.contract.ResponseLimit(outcome) == 0 || truncated && response.Status == 0 && response.Body == nil {
		return
	}
	r.cfg.KeepResponse(q.effect, q.contract, outcome, len(response.Body), func() operation.Response {
		kept, _ := aggregate.KeptResponse(q.contract, response, truncated, outcome, q.input)
		return kept
	}, truncated)
}

// checkAuthority verifies that the attempt is still running and still authorized. It is called
// immediately before the service is contacted (invariant R7).
func (r *Reconciler) checkAuthority(e *aggregate.Effect) error {
	state := r.ledger.State().Reading()
	at, _ := r.ledger.Now()
	now := state.Effect(e.ID)
	if e.Running() == nil { // a poll that is not logged
		if !now.Accepted() {
			return aggregate.NotSent("the job has already been completed, so nothing was sent")
		}
		return nil
	}
	if now == nil || now.Running() == nil || now.Running().AttemptID != e.Running().AttemptID {
		return aggregate.NotSent("the reconciliation attempt has already ended, so nothing was sent")
	}
	if why := state.Revoked(now, at); why != "" {
		return aggregate.NotSent("nothing was sent: " + why)
	}
	// if a read failed, a canceled run could have been mistaken for an open one
	if state.Unread() != nil {
		return aggregate.NotSent("nothing was sent, because the authorization check for this attempt " +
			"could not read a required record")
	}
	return nil
}
