package dispatcher

import (
	"cmp"
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// An Exchange is one request to a service, executor or program, and its outcome.
type Exchange struct {
	// Answer is the complete response, or nil if no complete response arrived.
	Answer *operation.Response
	// Partial is the beginning of an incomplete response. It does not prove any outcome.
	Partial *operation.Response
	// Result contains the evidence collected during the exchange. If Answer is nil but the outcome
	// could be proven anyway, Result also contains that outcome.
	Result aggregate.Result

	// If true, Partial holds a complete message that must not be classified by the contract's
	// rules.
	isWhole bool
	// retryAfter is the delay that the service requested in Answer.
	retryAfter time.Duration
	// late is set if a response can still arrive.
	late *lateReply
}

// unsentExchange returns an exchange for a request that is known not to have been sent.
func unsentExchange(evidence events.Evidence) Exchange {
	return Exchange{Result: aggregate.Result{Outcome: events.OutcomeNoEffect, Reason: events.ReasonNotSent, Evidence: evidence}}
}

// unknownExchange returns an exchange whose request may have been sent and whose outcome is
// unknown.
func unknownExchange(why events.Reason, evidence events.Evidence) Exchange {
	return Exchange{Result: aggregate.Result{Reason: why, Evidence: evidence}}
}

func completedExchange(evidence events.Evidence, status int64, headers map[string]string, body []byte) Exchange {
	evidence.SHA256 = events.DigestBytes(body)
	return Exchange{Answer: &operation.Response{Status: status, Headers: headers, Body: body}, Result: aggregate.Result{Evidence: evidence}}
}

// An exchangeShot is a [Shot] that sends a request and uses the contract's rules to classify the
// response.
type exchangeShot struct {
	send      Send
	roundTrip func(ctx context.Context, deadline time.Time) Exchange
	// `prepare` performs any I/O that is allowed before the effect is claimed. If `prepare` fails,
	// `roundTrip` does not send anything. `close` releases the resources that `prepare` acquired.
	// Both `prepare` and `close` may be nil.
	prepare func(ctx context.Context, deadline time.Time) error
	close   func()
	// unsendable returns the error from `prepare` if the failure requires the effect to be settled
	// without being claimed. Otherwise, it returns nil. This field is optional.
	unsendable func() error
	// awaitEnd is called if the outcome is unknown. It records in the evidence whether the request can
	// still leave this machine. This field is optional.
	awaitEnd func(ctx context.Context, deadline time.Time, evidence *events.Evidence)
}

// Fire implements [Shot].
func (s exchangeShot) Fire(ctx context.Context, deadline time.Time) aggregate.Result {
	return s.exchange(ctx, deadline).Result
}

// exchange sends the request once, and classifies the response.
func (s exchangeShot) exchange(ctx context.Context, deadline time.Time) Exchange {
	x := s.send.classify(s.roundTrip(ctx, deadline))
	if s.awaitEnd != nil && x.Result.Outcome == events.OutcomeUnknown {
		s.awaitEnd(ctx, deadline, &x.Result.Evidence)
	}
	return x
}

// classify applies the contract's rules to a complete response.
func (s Send) classify(x Exchange) Exchange {
	if x.Answer == nil {
		return x
	}
	verdict, matched := s.Contract.Classify(*x.Answer, s.input())
	x.Result = Judge(verdict, matched, x.Result.Evidence, events.ReasonClassified)
	x.retryAfter = verdict.RetryAfter(*x.Answer, x.Result.Evidence.At.Time())
	if x.Result.Retry {
		x.Result.RetryAfterMS = x.retryAfter.Milliseconds()
	}
	return x
}

// Judge converts the verdict of the contract's rules into a result. If no rule matched, the
// result's outcome is unknown.
func Judge(v operation.Verdict, matched bool, evidence events.Evidence, reason events.Reason) aggregate.Result {
	if !matched || v.Outcome == events.OutcomeUnknown {
		evidence.Detail = v.NoMatch()
		return aggregate.Result{Reason: events.ReasonUnclassified, Evidence: evidence}
	}
	evidence.Rule, evidence.Named, evidence.Result = v.Rule, v.Named, v.Result
	evidence.Detail = cmp.Or(evidence.Detail, v.ResultError)
	return aggregate.Result{Outcome: v.Outcome, Means: v.Means, Reason: reason, Evidence: evidence,
		Cost: v.Cost, CostInvalid: v.CostInvalid, ProviderRef: v.ProviderRef, Retry: v.Retry}
}
