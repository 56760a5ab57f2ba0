package client

import (
	"context"
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Do asks for an effect and waits until it is over, until it turns out to wait for a person, or
// until ctx ends. An answer that is lost is asked for again, with the same names and the same bytes,
// as long as ctx lives: however often, the effect happens once at most. The same holds for a
// program that was killed and calls it again. Without a deadline it waits for a ledger that is away as
// long as that takes.
//
// With [Request.Retry], Do also starts new attempts of a step that provably did not happen.
//
// The result describes the step's latest attempt. An error is no answer of the ledger, and says what to
// conclude from that:
//
//	ErrInvalid      the request cannot be sent as it is; nothing was
//	ErrDenied       the NATS server does not let this user ask for effects
//	ErrUnreachable  nobody could decide it in time: this call has done nothing
//	ErrNoAnswer     (also an ErrUnreachable) it may have been done: ask again with the same run
//	                and step, and never with others
func (c *Client) Do(ctx context.Context, r Request) (Result, error) {
	request, err := r.submit()
	if err != nil {
		return nil, err
	}
	submit := func() (Result, error) {
		q := question{client: c, verb: wire.EffectSubmit, run: r.Run, step: r.Step, retry: r.Retry, body: func(timeoutMS int64) any {
			request.TimeoutMS = timeoutMS
			return &request
		}}
		return q.ask(ctx)
	}
	if r.Retry {
		return withRetries(ctx, r.MaxAttempts, submit)
	}
	return submit()
}

// Step returns the current state of a step's latest attempt. A step that was never submitted, or
// that belongs to another user, is [Refused] with the code "unknown_effect".
func (c *Client) Step(ctx context.Context, run, step string) (Result, error) {
	q := question{client: c, verb: wire.EffectGet, run: run, step: step, once: true, body: func(int64) any {
		return &wire.GetRequest{RunID: events.RunID(run), CausalID: events.CausalID(step)}
	}}
	return q.ask(ctx)
}

// Wait waits until a step that was asked for is over, or until ctx ends. Other than [Client.Do] it
// also waits while a person has to approve it.
func (c *Client) Wait(ctx context.Context, run, step string) (Result, error) {
	q := question{client: c, verb: wire.EffectGet, run: run, step: step, patient: true, body: func(timeoutMS int64) any {
		return &wire.GetRequest{RunID: events.RunID(run), CausalID: events.CausalID(step), Wait: wire.WaitTerminal, TimeoutMS: timeoutMS}
	}}
	return q.ask(ctx)
}

// named is the step in errors.
func (q *question) named() string { return fmt.Sprintf("run %q, step %q", q.run, q.step) }
