package batch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// concurrency is the number of requests in flight.
const concurrency = 64

// backlogPatience is how long a full ledger may finish no row before [Plan.Submit] gives up.
const backlogPatience = 20 * time.Second

// Progress receives the number of finished rows. It is called concurrently.
type Progress func(done, total int)

// rowFaults are the refusals without an effect that say nothing about the other rows.
var rowFaults = []wire.Code{wire.BindingMismatch, wire.InvalidPayload, wire.RecordTooLarge, wire.CostUnbounded, wire.ConditionUnmet,
	wire.BudgetExceeded, wire.LimitExceeded, wire.ExposureExceeded, wire.DuplicateEffect, wire.UnknownEffect, wire.InvalidRequest,
	wire.InputSchemaViolation, wire.PolicyDenied}

// Submit requests every row. It stops at an error that would also affect the remaining rows.
func (p *Plan) Submit(ctx context.Context, progress Progress) error {
	workers := concurrency
	if len(p.missingBudget()) > 0 { // the budget goes to the rows in the file's order
		workers = 1
	}
	for left := p.correctionsFirst(); ; {
		before := len(left)
		err := forEach(ctx, left, workers, func(done, _ int) { progress(len(p.rows)-before+done, len(p.rows)) }, func(r *row) error {
			r.result = result{}
			x, err := p.request(ctx, r)
			return p.record(r, &x, err)
		})
		left = slices.DeleteFunc(left, func(r *row) bool { return r.result.advice != "" })
		if !hasCode(err, wire.CapacityExhausted) || len(left) == before {
			return err
		}
		// An open effect reserves space, so a small ledger has room again when the backlog has been sent.
		if _, err := p.Wait(ctx, wire.WaitTerminal, backlogPatience, func(int, int) {}); err != nil {
			return err
		}
	}
}

// correctionsFirst orders the rows so that no refusal of other work, as during a pause, keeps a correction from the ledger.
func (p *Plan) correctionsFirst() []*row {
	corrections := slices.DeleteFunc(slices.Clone(p.rows), func(r *row) bool { return !r.changesRequest() })
	return append(corrections, slices.DeleteFunc(slices.Clone(p.rows), (*row).changesRequest)...)
}

func (p *Plan) requestOf(r *row) wire.PrepareRequest {
	request := p.options.Request
	request.CausalID, request.Payload = new(events.CausalID(r.step)), r.payload
	return request
}

// request submits a row. An existing step is repeated, so that the ledger compares the payloads.
func (p *Plan) request(ctx context.Context, r *row) (wire.Effect, error) {
	request := wire.SubmitRequest{PrepareRequest: p.requestOf(r), Wait: wire.WaitNone}
	a := r.found
	switch {
	case a == nil:
		return p.ledger.Submit(ctx, request)
	case r.skipped != "":
		return p.getAttempt(ctx, wire.GetRequest{EffectID: a.id})
	case r.reversion != nil:
		return p.revert(ctx, r, request)
	case r.replaces:
		return p.correct(ctx, r, request)
	case p.isRetry(r):
		request.RetryOf = a.id
	case p.isInOtherTask(a):
		r.result.note = "exists under the task " + string(a.task)
		if a.advice == wire.AdviceRepeat { // a repeat would spend a budget that nobody has reviewed
			return p.getAttempt(ctx, wire.GetRequest{EffectID: a.id})
		}
		request.TaskID = a.task
	}
	if request.RetryOf == "" && a.number > 0 && a.advice != wire.AdviceRepeat {
		if x, isMoved := p.readMoved(ctx, request.PrepareRequest); isMoved {
			return x, nil
		}
	}
	if !a.isCollected() && a.advice != wire.AdviceDone {
		return p.ledger.Submit(ctx, request)
	}
	// Nothing is left to admit, and a mismatch of `effect.prepare` is not listed as a denial.
	x, err := p.ledger.Prepare(ctx, request.PrepareRequest)
	switch {
	case !hasCode(err, wire.BindingMismatch):
	case a.isCollected():
		r.result.note = "exists with another task or other values, which cannot be compared because the effect was collected"
		return p.getAttempt(ctx, wire.GetRequest{EffectID: a.id})
	default:
		// A success is never retried, and with `retry_of` the ledger ignores flags such as --expires.
		request.RetryOf = a.id
		if same, err := p.ledger.Submit(ctx, request); err == nil {
			return same, nil
		}
	}
	return x, err
}

// readMoved returns the latest attempt of a step that an operator may have moved to the task of r. The step's
// request still names its first task, so the ledger reports a mismatch in which no member differs.
func (p *Plan) readMoved(ctx context.Context, r wire.PrepareRequest) (_ wire.Effect, isMoved bool) {
	refusal, _ := Compare(ctx, p.ledger, r) // the submission that follows reports an error
	if refusal == nil || refusal.Mismatch.Superseded || len(refusal.Mismatch.Members) > 0 {
		return wire.Effect{}, false
	}
	x, err := p.getAttempt(ctx, wire.GetRequest{EffectID: refusal.Mismatch.LatestAttempt})
	return x, err == nil && x.Operation != "" // a collected effect was not compared
}

// record stores a reply, and returns err if the other rows should not be submitted.
func (p *Plan) record(r *row, x *wire.Effect, err error) error {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	switch {
	case err == nil:
		p.recordEffect(r, x)
	case !isRefusal, refusal.Code == wire.CommitUnknown, refusal.Code == wire.TokenInvalidated, refusal.Code == wire.LedgerUnavailable:
		r.result = result{advice: NoReply}
		return err
	case refusal.Code == wire.BindingMismatch:
		r.result = result{advice: Refused, code: refusal.Code, note: describeMismatch(refusal.Mismatch)}
	case refusal.Effect != nil:
		p.recordEffect(r, refusal.Effect)
		r.result.code, r.result.note, r.result.shortfall = refusal.Code, refusal.Message, refusal.Shortfall
	case slices.Contains(rowFaults, refusal.Code), refusal.NotReplaced != "", connect.IsUndecided(err),
		r.changesRequest() && refusal.Code != wire.CapacityExhausted: // the other corrections must still stop their requests
		r.result = result{advice: Refused, code: refusal.Code, note: refusal.Message, shortfall: refusal.Shortfall}
	default:
		r.result = result{code: refusal.Code, note: refusal.Message}
		return err
	}
	return nil
}

func (p *Plan) recordEffect(r *row, x *wire.Effect) {
	r.result = result{id: x.EffectID, state: x.State, outcome: x.Outcome, advice: x.AdviceOrFallback(), reason: x.Reason, reference: x.ProviderRef,
		note: r.result.note, shortfall: r.result.shortfall, isReplaceable: x.Replaceable, isUndone: x.Undone, next: nextStep(x)}
	if r.skipped != "" {
		r.result.advice, r.result.note = NotReplaced, r.skipped
	} else if x.ReplacedBy != "" { // the ledger's advice concerns the other request
		r.result.advice, r.result.note = Replaced, "the step's request is now that of effect "+string(x.LatestAttempt)
	} else if x.Fate == wire.FateSuperseded && x.Operation == "" {
		r.result.note = collectedNote
	} else if x.Fate == wire.FateSuperseded {
		r.result.note = supersededNote
	} else if x.IsBeingQueried() {
		r.result.note = "the outcome is unknown, and " + display.NextQuery(x)
	} else if len(x.Deferred) > 0 {
		r.result.note = words.DeferredReport(x.Deferred) + ", which an operator must review"
	} else if x.NotReplaceable != "" {
		r.result.note = "the step cannot be replaced, because " + x.NotReplaceable
	}
	if x.Undone {
		r.result.note = strings.TrimSuffix(p.describeUndone(x)+"; "+r.result.note, "; ")
	}
	if x.Completion != nil {
		r.result.outcome = x.Completion.Outcome
	}
	if x.AdmitError != nil {
		r.result.code, r.result.note = x.AdmitError.Code, cmp.Or(r.result.note, x.AdmitError.Message)
		r.result.shortfall = cmp.Or(r.result.shortfall, x.AdmitError.Shortfall)
	}
	if x.MaxCost != nil {
		r.cost = p.terms.costOf(x.MaxCost)
	}
}

// Wait follows the rows until each has reached the awaited state, or none has done so for the duration
// of patience. It reports whether all have.
func (p *Plan) Wait(ctx context.Context, awaited string, patience time.Duration, progress Progress) (bool, error) {
	isOver := func(r *row) bool {
		return r.result.advice != wire.AdviceWait || wire.Awaited(awaited)(&wire.Effect{State: r.result.state})
	}
	open := slices.DeleteFunc(slices.Clone(p.rows), isOver)
	// Rows that need approval come last, so that they do not occupy every worker.
	open = append(slices.DeleteFunc(slices.Clone(open), (*row).needsApproval), slices.DeleteFunc(open, func(r *row) bool { return !r.needsApproval() })...)
	var deadline atomic.Pointer[time.Time]
	deadline.Store(new(time.Now().Add(patience)))
	err := forEach(ctx, open, concurrency, progress, func(r *row) error {
		for {
			request := wire.GetRequest{EffectID: r.result.id}
			if left := time.Until(*deadline.Load()).Milliseconds(); left > 0 {
				request.Wait, request.TimeoutMS = awaited, min(left, wire.MaxWait.Milliseconds())
			}
			x, err := p.getAttempt(ctx, request)
			if hasCode(err, wire.WaitTimeout) {
				continue
			}
			if err != nil {
				return err
			}
			if p.recordEffect(r, &x); isOver(r) {
				deadline.Store(new(time.Now().Add(patience)))
			}
			return nil
		}
	})
	return len(slices.DeleteFunc(open, isOver)) == 0, err
}

// getAttempt reads a row's attempt, or the one with which the node has retried it since.
func (p *Plan) getAttempt(ctx context.Context, r wire.GetRequest) (wire.Effect, error) {
	x, err := p.ledger.Get(ctx, r)
	if err != nil || x.LatestAttempt == "" {
		return x, err
	}
	// Only a read that waits follows the step.
	x, err = p.ledger.Get(ctx, wire.GetRequest{EffectID: x.EffectID, Wait: wire.WaitAdmitted, TimeoutMS: time.Second.Milliseconds()})
	if timeout, ok := errors.AsType[*wire.Error](err); ok && timeout.Effect != nil {
		return *timeout.Effect, nil
	}
	return x, err
}

func (r *row) needsApproval() bool { return r.result.state == wire.StatePrepared }

// forEach starts no row after the first error, but lets the requests in flight finish.
func forEach(ctx context.Context, rows []*row, workers int, progress Progress, do func(*row) error) error {
	group, running := errgroup.WithContext(ctx)
	var started, done atomic.Int64
	for range workers {
		group.Go(func() error {
			for running.Err() == nil {
				i := int(started.Add(1)) - 1
				if i >= len(rows) {
					return nil
				}
				if err := do(rows[i]); err != nil {
					return err
				}
				if n := int(done.Add(1)); n%max(1, len(rows)/200) == 0 || n == len(rows) {
					progress(n, len(rows))
				}
			}
			return ctx.Err()
		})
	}
	return group.Wait()
}

func hasCode(err error, code wire.Code) bool {
	refusal, ok := errors.AsType[*wire.Error](err)
	return ok && refusal.Code == code
}
