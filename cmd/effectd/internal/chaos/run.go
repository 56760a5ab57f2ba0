package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Run tests a contract under fault injection. It returns an error only if the test could not be
// run. Any violations that the test finds are listed in the report rather than returned as an
// error.
func Run(ctx context.Context, o Options) (r Report, err error) {
	if err := o.Validate(); err != nil {
		return r, err
	}
	w := &harness{opts: o}
	defer func() { err = errors.Join(err, w.close(ctx)) }()
	began := o.Now()
	if err := w.open(ctx, o.Dir); err != nil {
		return r, fmt.Errorf("scratch ledger: %w", err)
	}
	r = w.newReport(began)
	all := planTrials(w.contract)
	for i, t := range all {
		o.Progress(t.String(), i, len(all))
		tried, err := w.runTrial(ctx, t, i)
		if err != nil {
			return r, fmt.Errorf("%s: %w", t, err)
		}
		r.add(tried)
	}
	o.Progress("audit", len(all), len(all))
	err = w.auditLedger(ctx, &r)
	r.EndedAt = events.InstantOf(o.Now())
	return r, err
}

// runTrial creates one effect and injects the trial's fault. It returns an error only if the
// harness fails or ctx is canceled.
func (hn *harness) runTrial(ctx context.Context, t trial, n int) (Tried, error) {
	tried := Tried{Boundary: t.at, Fault: t.fault}
	trialCtx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	run, step := events.RunID(taskID), events.CausalID(fmt.Sprintf("trial-%d", n+1))
	request := wire.PrepareRequest{TaskID: taskID, Operation: hn.contract.Name, Payload: hn.opts.Payload, Precondition: hn.opts.Precondition,
		SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}
	if t.during != phaseSend {
		hn.gateway.dropNextResponse()
	}
	x, err := hn.driveEffect(trialCtx, t, request, &tried)
	hn.trap.release() // Release any goroutine that reached the boundary late.
	switch {
	case ctx.Err() != nil:
		return tried, context.Cause(ctx)
	case errors.Is(err, errRestart):
		return tried, err
	case err != nil:
		tried.Error = err.Error()
	}
	hn.judge(&tried, x)
	return tried, nil
}

// driveEffect prepares, admits and sends an effect. If the outcome is unknown, it reconciles the
// effect.
func (hn *harness) driveEffect(ctx context.Context, t trial, request wire.PrepareRequest, tried *Tried) (wire.Effect, error) {
	f := &injector{harness: hn, fault: t.fault}
	defer func() { tried.Reached = f.injected }()
	if err := f.resumeOperation(ctx); err != nil {
		return wire.Effect{}, err
	}
	if t.during != phaseReconcile {
		f.reached = hn.trap.set(t.at)
	}
	x, err := f.submit(ctx, request)
	if err != nil || x.State != wire.StateUnknown || hn.contract.Reconcile == nil || !hn.contract.Reconcile.Query {
		return x, err
	}
	if t.during == phaseReconcile {
		f.reached = hn.trap.set(t.at)
	}
	struck := f.injected
	x, err = f.reconcile(ctx, x.EffectID)
	if err == nil && x.State == wire.StateUnknown && f.injected != struck {
		// retry, since the fault interrupted the first attempt
		x, err = f.reconcile(ctx, x.EffectID)
	}
	tried.Reconciled = err == nil && x.State == wire.StateSettled
	return x, err
}

// resumeOperation ends a hold or an automatic pause that the faults of earlier trials have caused.
func (inj *injector) resumeOperation(ctx context.Context) error {
	if inj.contract.HoldAfter == 0 && inj.contract.PauseAfterUnknown == 0 {
		return nil
	}
	return inj.retry(ctx, func(ctx context.Context) error {
		_, err := inj.operator.Resume(ctx, wire.PauseRequest{PauseScope: wire.PauseScope{Operation: inj.contract.Name}})
		return err
	})
}

// submit submits the effect and waits until the effect can make no further progress on its own.
func (inj *injector) submit(ctx context.Context, request wire.PrepareRequest) (x wire.Effect, err error) {
	if err = inj.retry(ctx, func(ctx context.Context) (err error) {
		x, err = inj.producer.Prepare(ctx, request)
		return err
	}); err != nil {
		return x, err
	}
	submit := wire.SubmitRequest{PrepareRequest: request, Wait: wire.WaitTerminal, TimeoutMS: callTimeout.Milliseconds()}
	if err = inj.retry(ctx, func(ctx context.Context) (err error) {
		x, err = inj.producer.Submit(ctx, submit)
		return err
	}); err == nil {
		err = inj.awaitBoundary(ctx)
	}
	return inj.fetchCurrentEffect(ctx, inj.producer, x, err)
}

// reconcile makes one attempt to reconcile the effect and returns the effect's resulting state.
func (inj *injector) reconcile(ctx context.Context, id events.EffectID) (x wire.Effect, err error) {
	x.EffectID = id
	if err = inj.retry(ctx, func(ctx context.Context) error {
		got, err := inj.operator.Reconcile(ctx, wire.ReconcileRequest{EffectID: id, Method: events.MethodQuery})
		if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.IllegalTransition {
			return nil // an earlier attempt settled the effect, but its reply was blocked
		}
		x = got
		return err
	}); err == nil {
		err = inj.awaitBoundary(ctx)
	}
	x.EffectID = id
	return inj.fetchCurrentEffect(ctx, inj.operator, x, err)
}

// fetchCurrentEffect returns the effect's current state, which may be newer than the last reply.
func (inj *injector) fetchCurrentEffect(ctx context.Context, c *client.Client, x wire.Effect, err error) (wire.Effect, error) {
	if err != nil {
		return x, err
	}
	err = inj.retry(ctx, func(ctx context.Context) error {
		got, err := c.Get(ctx, wire.GetRequest{EffectID: x.EffectID})
		if err == nil {
			x = got
		}
		return err
	})
	return x, err
}

// An injector makes the client calls for a trial and injects the trial's fault. It retries each
// call until it gets a reply.
type injector struct {
	*harness
	fault    Fault
	reached  <-chan struct{} // nil if no fault is pending
	injected bool
}

// retry repeats call until it succeeds or fails permanently.
func (inj *injector) retry(ctx context.Context, call func(context.Context) error) error {
	for {
		err := inj.callOnce(ctx, call)
		var refusal *wire.Error
		switch {
		case err == nil, errors.Is(err, errRestart):
			return err
		case errors.As(err, &refusal) && !transientCodes[refusal.Code]:
			return err
		}
		if !wait.For(ctx, retryDelay) {
			return errors.Join(err, context.Cause(ctx))
		}
	}
}

// transientCodes is the set of error codes that cause a client to retry its request.
var transientCodes = map[wire.Code]bool{wire.CommitUnknown: true, wire.LedgerUnavailable: true, wire.NotDispatching: true, wire.WaitTimeout: true,
	wire.AttemptInProgress: true, wire.CapacityExhausted: true, wire.QuotaExceeded: true}

// callOnce makes one call, and injects the fault if traffic reaches the boundary during the call.
func (inj *injector) callOnce(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout+client.Patience)
	defer cancel()
	answered := make(chan error, 1)
	go func() { answered <- call(ctx) }()
	select {
	case err := <-answered:
		return err
	case <-inj.reached:
		err := inj.inject(ctx)
		if err != nil || inj.fault == Kill { // no reply will arrive
			cancel()
		}
		return errors.Join(err, <-answered)
	}
}

// awaitBoundary handles the case where traffic reaches the boundary after the call has already
// returned. If the fault is still pending, it waits up to boundaryTimeout for the boundary to be
// reached and then injects the fault.
func (inj *injector) awaitBoundary(ctx context.Context) error {
	if inj.reached == nil {
		return nil
	}
	select {
	case <-inj.reached:
		return inj.inject(ctx)
	case <-time.After(boundaryTimeout):
		return nil
	}
}

// errRestart is returned when the node cannot be restarted.
var errRestart = errors.New("cannot restart the node")

// inject injects the fault while traffic is blocked at the boundary (invariant H1).
func (inj *injector) inject(ctx context.Context) error {
	inj.injected, inj.reached = true, nil
	if inj.fault == Cut {
		inj.trap.release()
		return nil
	}
	inj.node.Kill()
	inj.trap.release()
	if err := inj.startNode(context.WithoutCancel(ctx)); err != nil {
		return fmt.Errorf("%w: %w", errRestart, err)
	}
	return nil
}
