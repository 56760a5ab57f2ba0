package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/wire"
)

// Timeouts, limits and backoff for a stepCall's requests.
const (
	// firstWait is the server-side wait time for the first request. It is short so that the caller
	// quickly learns whether an approval is needed.
	firstWait = 2 * time.Second
	maxWait   = 20 * time.Second
	// minWait is the shortest wait that justifies another poll once the step's state is known.
	minWait = 50 * time.Millisecond
	// replyGrace is the time allowed for a reply beyond the requested wait. A failover between
	// nodes takes at most 5 s.
	replyGrace = 5500 * time.Millisecond
	// deadlineMargin is reserved before the caller's deadline so that the ledger's reply arrives in
	// time.
	deadlineMargin = 500 * time.Millisecond
	// minResendTime is the minimum time that must remain before the deadline for a request to be
	// resent. It is capped at a quarter of the caller's timeout. A request sent any later would
	// probably time out, turning a known "nothing happened" into an unknown outcome.
	minResendTime = 250 * time.Millisecond

	// maxInFlight limits the concurrent requests of a client, because the ledger refuses a user
	// with 1,024 requests in flight. Further requests are queued.
	maxInFlight = 512

	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second

	// maxKeyRefusals is the number of consecutive key rejections that are tolerated while
	// reconnecting. A server that has just started may reject valid keys until it has loaded its
	// users.
	maxKeyRefusals = 10
)

// A stepCall submits or reads one step, and resends its request until it has a result (C3).
type stepCall struct {
	client        *Client
	verb          wire.Verb
	run, step     string
	body          func(timeoutMS int64) any // builds the request; only the timeout varies
	once          bool                      // return the first reply, whatever the effect's state
	awaitApproval bool                      // keep waiting while the effect needs approval
	retry         bool                      // the request may start a new attempt

	// attempt, if set, is the request to poll with instead of resending the original request.
	attempt        *wire.GetRequest
	maybeProcessed bool         // an earlier request may have been processed
	known          *wire.Effect // the effect in the most recent reply
	lastErr        error        // the reason why there is no result yet
	keyRefusals    int          // consecutive rejections of the user's key
}

// do sends the request repeatedly until there is a result or ctx is done.
func (q *stepCall) do(ctx context.Context) (Result, error) {
	wait, pause := firstWait, minBackoff
	needed := min(minResendTime, timeLeft(ctx)/4)
	for ctx.Err() == nil {
		e, err := q.request(ctx, wait)
		result, err := q.interpret(e, err)
		if result != nil || err != nil {
			return result, err
		}
		if q.lastErr == nil && q.known == nil && q.attempt != nil {
			continue // fetch the newer attempt immediately
		}
		if q.lastErr == nil { // the ledger replied that the effect is still in progress
			wait, pause = min(2*wait, maxWait), minBackoff
		}
		if q.known != nil && capWait(ctx, wait) < minWait {
			return q.timedOut(ctx)
		}
		select {
		case <-ctx.Done():
			return q.timedOut(ctx)
		case <-time.After(pause/2 + rand.N(pause)):
			pause = min(2*pause, maxBackoff)
		}
		if q.known == nil && timeLeft(ctx) < needed {
			<-ctx.Done()
		}
	}
	return q.timedOut(ctx)
}

// errClosed is returned for requests made after Close.
var errClosed = fmt.Errorf("%w: the client is closed", ErrUnreachable)

// request sends the request once. The ledger-side wait is capped to fit the caller's deadline.
func (q *stepCall) request(ctx context.Context, wait time.Duration) (*wire.Effect, error) {
	c := q.client
	select {
	case c.inFlight <- struct{}{}:
		defer func() { <-c.inFlight }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %d requests are already in flight", ErrUnreachable, maxInFlight)
	}
	if c.link.IsClosed() {
		return nil, errClosed
	}
	wait = capWait(ctx, wait)
	verb, request := q.next(wait.Milliseconds())
	body, err := json.Marshal(request, json.Deterministic(true))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	ctx, cancel := context.WithTimeout(ctx, wait+replyGrace)
	defer cancel()
	m, err := c.exchange(ctx, &call{subject: wire.APISubject(c.tenant, c.principal, verb), resendable: true}, body)
	if err != nil {
		return nil, err
	}
	e, err := parseReply[wire.Effect](string(verb), m)
	return &e, err
}

// next returns the next request to send, with a server-side wait of at most timeoutMS.
func (q *stepCall) next(timeoutMS int64) (wire.Verb, any) {
	if q.attempt == nil {
		return q.verb, q.body(timeoutMS)
	}
	get := *q.attempt
	get.TimeoutMS = timeoutMS
	if !q.once {
		get.Wait = wire.WaitTerminal
	}
	return wire.EffectGet, &get
}

// interpret converts a reply or an error into the call's result. It returns nil, nil if the request
// should be resent.
func (q *stepCall) interpret(e *wire.Effect, err error) (Result, error) {
	var refusal *wire.Error
	q.lastErr = nil
	switch {
	case err == nil:
		return q.handleEffect(e), nil
	case errors.As(err, &refusal) && !errors.Is(err, ErrDenied):
		return q.handleRefusal(refusal), nil
	case errors.Is(err, nats.ErrMaxPayload):
		return nil, fmt.Errorf("%s: %w: the request exceeds the server's maximum payload size: %w", q.label(), ErrInvalid, err)
	}
	q.lastErr = err
	// The current connection error proves nothing about requests that were sent earlier.
	q.maybeProcessed = q.maybeProcessed || errors.Is(err, ErrNoAnswer) || !errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrDenied)
	switch {
	case errors.Is(err, ErrDenied), errors.Is(err, errClosed), errors.Is(err, nats.ErrConnectionClosed):
		return nil, q.failure(err)
	case !q.client.link.IsConnected() && errors.Is(q.client.link.LastError(), nats.ErrAuthorization):
		q.lastErr = fmt.Errorf("%w: the user's key is no longer accepted", ErrDenied)
		if q.keyRefusals++; q.keyRefusals == maxKeyRefusals {
			return nil, q.failure(q.lastErr)
		}
		return nil, nil
	}
	q.keyRefusals = 0
	return nil, nil
}

// handleEffect returns the result for e, or nil if the call should keep waiting.
func (q *stepCall) handleEffect(e *wire.Effect) Result {
	q.maybeProcessed = true
	if e.LatestAttempt != "" && e.LatestAttempt != e.EffectID { // C5
		q.known, q.attempt = nil, &wire.GetRequest{EffectID: e.LatestAttempt, MinPosition: e.Position.String()}
		return nil
	}
	// Poll with a read, because resending the request would start the next attempt without any
	// backoff.
	if q.retry {
		q.attempt = &wire.GetRequest{EffectID: e.EffectID, MinPosition: e.Position.String()}
	}
	// do not report the call as a repeat just because it polled
	if q.known != nil && q.known.EffectID == e.EffectID {
		e.Repeat = q.known.Repeat
	}
	q.known = e
	switch r := resultOf(e).(type) {
	case Underway:
		if !q.once {
			return nil
		}
		return r
	case Waiting:
		if q.awaitApproval {
			return nil
		}
		return r
	default:
		return r
	}
}

// handleRefusal returns the result for a refusal. It returns nil if the error code calls for a
// retry, or if an earlier request may have been processed and the refusal does not rule that out.
func (q *stepCall) handleRefusal(e *wire.Error) Result {
	if e.Code == wire.WaitTimeout {
		if e.Effect != nil {
			return q.handleEffect(e.Effect)
		}
		return nil
	}
	switch {
	case e.Code == wire.CommitUnknown, e.Code == wire.TokenInvalidated:
		q.maybeProcessed = true
	case e.Code == wire.LedgerUnavailable, e.Code == wire.RequestTimeout:
	case preLookupCodes[e.Code] && q.maybeProcessed:
	default:
		return refusedResult(e)
	}
	q.lastErr = e
	return nil
}

// timedOut returns the last known state of the effect when time runs out, or an error if the ledger
// never reported a state.
func (q *stepCall) timedOut(ctx context.Context) (Result, error) {
	if q.known != nil {
		return resultOf(q.known), nil
	}
	if q.lastErr == nil {
		q.lastErr = ErrUnreachable
	}
	return nil, q.failure(fmt.Errorf("%w: %w", context.Cause(ctx), q.lastErr))
}

// failure wraps err in the sentinel error that indicates whether the request may have been
// processed.
func (q *stepCall) failure(err error) error {
	switch {
	case q.verb != wire.EffectSubmit && errors.Is(err, ErrDenied):
		return fmt.Errorf("%s: %w", q.label(), err)
	case q.verb != wire.EffectSubmit:
		return fmt.Errorf("%s: %w", q.label(), wrapAs(ErrUnreachable, err))
	case q.maybeProcessed || errors.Is(err, ErrNoAnswer):
		return fmt.Errorf("%s: the action may have been done; retry with the same run and step, never with different ones: %w", q.label(), wrapAs(ErrNoAnswer, err))
	case errors.Is(err, ErrDenied):
		return fmt.Errorf("%s: this call had no effect: %w", q.label(), err)
	}
	return fmt.Errorf("%s: this call had no effect; retry with the same run and step: %w", q.label(), wrapAs(ErrUnreachable, err))
}

// wrapAs wraps err in the sentinel error `class`, unless err already matches it.
func wrapAs(class, err error) error {
	if errors.Is(err, class) {
		return err
	}
	return fmt.Errorf("%w: %w", class, err)
}

// capWait shortens wait so that the reply arrives before the caller's deadline.
func capWait(ctx context.Context, wait time.Duration) time.Duration {
	left := timeLeft(ctx)
	return max(time.Millisecond, min(wait, left-min(deadlineMargin, left/4)))
}

// timeLeft returns the time until the deadline of ctx, or the maximum duration if it has none.
func timeLeft(ctx context.Context) time.Duration {
	end, bounded := ctx.Deadline()
	if !bounded {
		return math.MaxInt64
	}
	return time.Until(end) //nolint:forbidigo // the deadline uses the caller's clock
}
