package client

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These constants control the timeouts, concurrency and backoff of the requests that a stepCall
// sends.
const (
	// firstWait is the server-side wait time for the first request. It is short so that the caller
	// quickly learns whether an approval is needed.
	firstWait = 2 * time.Second
	maxWait   = 20 * time.Second
	// minWait is the shortest server-side wait that is worth requesting. If less time than this
	// remains and the step's state is already known, the client returns that state instead of
	// polling again.
	minWait = 50 * time.Millisecond
	// replyGrace is how much longer than the requested wait time the client waits for a reply. It
	// is long enough to cover a failover between nodes, which takes at most 5 seconds.
	replyGrace = 5500 * time.Millisecond
	// deadlineMargin is subtracted from the time remaining until the caller's deadline, so that the
	// ledger's reply has time to arrive.
	deadlineMargin = 500 * time.Millisecond
	// minResendTime is how much time must remain before the deadline for the client to resend a
	// request. A request sent any later would probably time out, and the client would then have to
	// report an unknown outcome instead of reporting that nothing happened. If a quarter of the
	// caller's timeout is shorter, that is used instead.
	minResendTime = 250 * time.Millisecond

	// maxInFlight is the maximum number of requests that a client sends concurrently. Additional
	// requests wait for a free slot. The limit is needed because the ledger refuses requests from a
	// user who already has 1,024 in flight.
	maxInFlight = 512

	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second

	// maxAuthFailures is the number of consecutive key rejections that are tolerated while
	// reconnecting. A server that has just started may reject valid keys until it has loaded its
	// users.
	maxAuthFailures = 10
)

// A stepCall holds the state of one call that submits or reads a step. It keeps resending the same
// request until it gets a result (invariant C3).
type stepCall struct {
	client    *Client
	verb      wire.Verb
	run, step string
	body      func(timeoutMS int64) any // builds the request
	// once makes the call return after the first reply, even if the effect is still in progress.
	once          bool
	awaitApproval bool // keep waiting while the effect needs approval
	// startsAttempt reports whether the request is allowed to start a new attempt of the step.
	startsAttempt bool
	// isOvertaken is set once another request has started a later attempt, which this call must not retry.
	isOvertaken bool

	// attempt is a read request for one specific attempt of the step. If it is set, the call polls
	// with this request instead of resending the original one.
	attempt        *wire.GetRequest
	maybeProcessed bool         // an earlier request may have been processed
	known          *wire.Effect // the effect in the most recent reply
	lastErr        error        // why the most recent request did not produce a result
	keyRefusals    int          // consecutive rejections of the user's key
}

// do sends the request repeatedly until there is a result or ctx is done.
func (sc *stepCall) do(ctx context.Context) (Result, error) {
	wait, pause := firstWait, minBackoff
	needed := min(minResendTime, timeLeft(ctx)/4)
	for ctx.Err() == nil {
		e, err := sc.sendOnce(ctx, wait)
		result, err := sc.interpretReply(e, err)
		if result != nil || err != nil {
			return result, err
		}
		if sc.lastErr == nil && sc.known == nil && sc.attempt != nil {
			continue // fetch the newer attempt immediately
		}
		if sc.lastErr == nil || isWaitTimeout(sc.lastErr) { // the ledger has already waited
			wait, pause = min(2*wait, maxWait), minBackoff
		}
		if sc.known != nil && capWait(ctx, wait) < minWait {
			return sc.resultOnTimeout(ctx)
		}
		select {
		case <-ctx.Done():
			return sc.resultOnTimeout(ctx)
		case <-time.After(pause/2 + rand.N(pause)):
			pause = min(2*pause, maxBackoff)
		}
		if sc.known == nil && timeLeft(ctx) < needed {
			<-ctx.Done()
		}
	}
	return sc.resultOnTimeout(ctx)
}

func isWaitTimeout(err error) bool {
	refusal, ok := errors.AsType[*wire.Error](err)
	return ok && refusal.Code == wire.WaitTimeout
}

// errClosed is returned for requests made after Close.
var errClosed = fmt.Errorf("%w: the client is closed", ErrUnreachable)

// sendOnce sends the request once. It shortens the server-side wait time if necessary, so that the
// reply can arrive before the caller's deadline.
func (sc *stepCall) sendOnce(ctx context.Context, wait time.Duration) (*wire.Effect, error) {
	c := sc.client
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
	verb, request := sc.nextRequest(wait.Milliseconds())
	body, err := json.Marshal(request, json.Deterministic(true))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	ctx, cancel := context.WithTimeout(ctx, wait+replyGrace)
	defer cancel()
	m, err := c.sendAndWait(ctx, &call{subject: wire.APISubject(c.tenant, c.principal, verb), resendable: true}, body)
	if err != nil {
		return nil, err
	}
	e, err := parseReplyTo[wire.Effect](verb, namesIn(request, body), m)
	if isOfOtherStep(effectIn(&e, err), events.RunID(sc.run), events.CausalID(sc.step)) { // a poll names only an ID
		return nil, errStrayReply
	}
	return &e, err
}

// nextRequest returns the next request to send, with a server-side wait of at most timeoutMS.
func (sc *stepCall) nextRequest(timeoutMS int64) (wire.Verb, any) {
	if sc.attempt == nil {
		return sc.verb, sc.body(timeoutMS)
	}
	get := *sc.attempt
	get.TimeoutMS = timeoutMS
	if !sc.once {
		get.Wait = wire.WaitTerminal
	}
	return wire.EffectGet, &get
}

// errNoCharge replaces a result whose empty Charged would be a wrong amount.
var errNoCharge = errors.New("the node is too old to report what is charged; upgrade it to 0.10.0 or later")

// interpretReply converts a reply or an error into the call's result. It returns nil, nil if the
// request should be resent.
func (sc *stepCall) interpretReply(e *wire.Effect, err error) (Result, error) {
	var refusal *wire.Error
	sc.lastErr = nil
	switch {
	case err == nil && e.Advice == "" && (len(e.Cost) > 0 || e.Completion != nil):
		sc.maybeProcessed = true
		return nil, sc.classifyFailure(errNoCharge)
	case err == nil:
		return sc.handleEffect(e), nil
	case errors.Is(err, nats.ErrMaxPayload):
		return nil, fmt.Errorf("%s: %w: %w", sc.describeStep(), ErrInvalid, err)
	case errors.As(err, &refusal) && !errors.Is(err, ErrDenied):
		return sc.handleRefusal(refusal), nil
	}
	sc.lastErr = err
	// Even if this request was never delivered, an earlier one may have been processed, so never
	// reset the flag.
	sc.maybeProcessed = sc.maybeProcessed || errors.Is(err, ErrNoAnswer) || !errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrDenied)
	switch {
	case errors.Is(err, ErrDenied), errors.Is(err, errClosed), errors.Is(err, nats.ErrConnectionClosed):
		return nil, sc.classifyFailure(err)
	case !sc.client.link.IsConnected() && errors.Is(sc.client.link.LastError(), nats.ErrAuthorization):
		sc.lastErr = fmt.Errorf("%w: the user's key is no longer accepted", ErrDenied)
		sc.keyRefusals++
		if sc.keyRefusals == maxAuthFailures {
			return nil, sc.classifyFailure(sc.lastErr)
		}
		return nil, nil
	}
	sc.keyRefusals = 0
	return nil, nil
}

// handleEffect returns the result for e, or nil if the call should keep waiting.
func (sc *stepCall) handleEffect(e *wire.Effect) Result {
	sc.maybeProcessed = true
	// The effect of an earlier request is not the result of the newest one.
	if denial := e.RequestError(); denial != nil {
		return newRefusedResult(denial)
	}
	if e.Request != nil {
		e = sc.queuedEffect()
	}
	// Only the ledger knows whether a newer attempt still has this call's request (invariant C5).
	if e.LatestAttempt != "" && sc.verb == wire.EffectSubmit {
		sc.known, sc.attempt, sc.isOvertaken = nil, nil, true
		return nil
	}
	// If the step has a newer attempt, report that attempt instead (invariant C5).
	if e.LatestAttempt != "" && e.LatestAttempt != e.EffectID {
		sc.known, sc.attempt = nil, &wire.GetRequest{EffectID: e.LatestAttempt, MinPosition: e.Position.String()}
		return nil
	}
	// From here on, poll with a read request. Resending the original request would start the next
	// attempt without any backoff.
	if sc.startsAttempt {
		sc.attempt = &wire.GetRequest{EffectID: e.EffectID, MinPosition: e.Position.String()}
	}
	// The ledger marks every resent request as a repeat, including this call's own polls, so keep
	// the Repeat value from the first reply.
	if sc.known != nil && continues(e, sc.known) {
		e.Repeat = sc.known.Repeat
	}
	sc.known = e
	switch r := resultFromEffect(e).(type) {
	case Underway:
		if !sc.once {
			return nil
		}
		return r
	case Waiting:
		if sc.awaitApproval {
			return nil
		}
		return r
	default:
		return r
	}
}

// continues reports whether e is the known attempt, or one that was made for the producer since.
func continues(e, known *wire.Effect) bool { return e.EffectID == known.EffectID || e.RetriedBy != "" }

// handleRefusal converts a refusal into a result, or returns nil if the request should be resent. A
// request is resent if the error code indicates a retry, or if the refusal leaves open whether an
// earlier request was processed.
func (sc *stepCall) handleRefusal(e *wire.Error) Result {
	if e.Code == wire.WaitTimeout && e.Effect != nil {
		return sc.handleEffect(e.Effect)
	}
	if e.Effect != nil && e.Effect.LatestAttempt != "" {
		return sc.handleEffect(e.Effect)
	}
	if e.Request != nil && e.Request.State == wire.RequestQueued {
		return sc.handleEffect(sc.queuedEffect())
	}
	switch {
	case e.Code == wire.CommitUnknown, e.Code == wire.TokenInvalidated:
		sc.maybeProcessed = true
	case e.Code == wire.WaitTimeout: // a correction has stopped the attempt in flight, and waits for its result
		sc.maybeProcessed = true
	case e.Code == wire.LedgerUnavailable, e.Code == wire.RequestTimeout:
	case preLookupCodes[e.Code] && sc.maybeProcessed:
	default:
		return newRefusedResult(e)
	}
	sc.lastErr = e
	return nil
}

// queuedEffect returns the stand-in for the effect of a request that is still queued.
func (sc *stepCall) queuedEffect() *wire.Effect {
	return &wire.Effect{State: stateQueued, Advice: wire.AdviceWait, RunID: events.RunID(sc.run), CausalID: events.CausalID(sc.step)}
}

// resultOnTimeout returns the last known state of the effect when time runs out, or an error if the
// ledger never reported a state.
func (sc *stepCall) resultOnTimeout(ctx context.Context) (Result, error) {
	if sc.known != nil {
		return resultFromEffect(sc.known), nil
	}
	if sc.lastErr == nil {
		sc.lastErr = ErrUnreachable
	}
	return nil, sc.classifyFailure(fmt.Errorf("%w: %w", context.Cause(ctx), sc.lastErr))
}

// classifyFailure wraps err in the sentinel error that indicates whether the request may have been
// processed.
func (sc *stepCall) classifyFailure(err error) error {
	switch {
	case sc.verb != wire.EffectSubmit && errors.Is(err, ErrDenied):
		return fmt.Errorf("%s: %w", sc.describeStep(), err)
	case sc.verb != wire.EffectSubmit:
		return fmt.Errorf("%s: %w", sc.describeStep(), wrapWithSentinel(ErrUnreachable, err))
	case sc.maybeProcessed || errors.Is(err, ErrNoAnswer):
		return fmt.Errorf("%s: the action may have been done; retry with the same run and step, and do not change "+
			"the request; the last try failed with: %w", sc.describeStep(), wrapWithSentinel(ErrNoAnswer, err))
	case errors.Is(err, ErrDenied):
		return fmt.Errorf("%s: this call had no effect: %w", sc.describeStep(), err)
	}
	return fmt.Errorf("%s: this call had no effect; retry with the same run and step: %w", sc.describeStep(), wrapWithSentinel(ErrUnreachable, err))
}

// wrapWithSentinel wraps err in the sentinel error `class`, unless err already matches it.
func wrapWithSentinel(class, err error) error {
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
