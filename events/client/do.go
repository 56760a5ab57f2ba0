package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Do submits an effect and waits for the result. It returns when the effect is terminal or
// `unknown`, when the effect needs human approval, or when ctx is done. If a reply is lost, Do
// resends the identical request for as long as ctx allows, so without a deadline it waits
// indefinitely for an unavailable ledger.
//
// The effect happens at most once, even if the program is killed and then calls Do again with the
// same run and step. If [Request.Retry] is set, Do also starts a new attempt when the previous
// attempt provably did not happen. The result always describes the step's latest attempt. If another
// request has replaced this one, the result is [Refused] with the code "binding_mismatch".
//
// A correction ([Request.Replaces]) that finds an attempt in flight stops the old request, and waits
// for that attempt's result. If ctx is done first, the error is ErrNoAnswer, and the correction is
// applied only if you call Do again.
//
// An error means that no decision was received from the ledger:
//
//	ErrInvalid      the request is invalid and was not sent
//	ErrDenied       the server rejected the key or token, or the user may not submit effects
//	ErrUnreachable  no node decided the request in time, so this call had no effect
//	ErrNoAnswer     (also matches ErrUnreachable) the effect may have happened; retry with
//	                the same run and step, never with different ones
func (c *Client) Do(ctx context.Context, r Request) (Result, error) {
	request, err := r.toWire()
	if err != nil {
		return nil, err
	}
	submit := func() (Result, error) {
		q := stepCall{client: c, verb: wire.EffectSubmit, run: r.Run, step: r.Step, startsAttempt: r.Retry || r.Replaces != ""}
		q.body = func(timeoutMS int64) any {
			request.TimeoutMS, request.Retry = timeoutMS, r.Retry && !q.isOvertaken
			return &request
		}
		result, err := q.do(ctx)
		if refused, ok := result.(Refused); ok {
			refused.Message += describeLargestField(refused.Code, request.Payload)
			result = refused
		}
		if refusal, ok := errors.AsType[*wire.Error](err); ok {
			err = fmt.Errorf("%w%s", err, describeLargestField(refusal.Code, request.Payload))
		}
		return result, err
	}
	if r.Retry {
		return withRetries(ctx, r.MaxAttempts, submit)
	}
	return submit()
}

// Step returns the current state of a step's latest attempt. If the step was never submitted, or
// belongs to another user, the result is [Refused] with the code "unknown_effect". A request from
// [Client.Queue] is [Underway] while it is queued, and has [Refused.Request] set if it was denied.
func (c *Client) Step(ctx context.Context, run, step string) (Result, error) {
	q := stepCall{client: c, verb: wire.EffectGet, run: run, step: step, once: true, body: func(int64) any {
		return &wire.GetRequest{RunID: events.RunID(run), CausalID: events.CausalID(step)}
	}}
	return q.do(ctx)
}

// Wait blocks until a submitted step is terminal or unknown, or until ctx is done. Unlike
// [Client.Do], it keeps waiting while the step needs approval or its request is queued. It reports
// the latest attempt, which after a replacement may have another payload than the caller submitted.
func (c *Client) Wait(ctx context.Context, run, step string) (Result, error) {
	q := stepCall{client: c, verb: wire.EffectGet, run: run, step: step, awaitApproval: true, body: func(timeoutMS int64) any {
		return &wire.GetRequest{RunID: events.RunID(run), CausalID: events.CausalID(step), Wait: wire.WaitTerminal, TimeoutMS: timeoutMS}
	}}
	return q.do(ctx)
}

// describeStep identifies the step in error messages.
func (sc *stepCall) describeStep() string { return fmt.Sprintf("run %q, step %q", sc.run, sc.step) }
