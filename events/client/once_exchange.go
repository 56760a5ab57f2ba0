package client

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/wire"
)

const (
	// outagePatience is how long [Once] resends a request. It covers a restart or a failover.
	outagePatience = 30 * time.Second
	// absencePatience replaces outagePatience while there is no sign that a node exists.
	absencePatience = time.Second
)

// exchange resends a request until the ledger decides it. It stores the reply's effect in o.effect, and
// returns the refusal, if any. An error means that no decision was received.
//
// A done ctx ends the exchange only while no request can have been processed, because an abandoned
// grant would become unknown (invariant C7).
func (o *onceCall) exchange(ctx context.Context, verb wire.Verb, request any) (*wire.Error, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	var nodeWait time.Duration
	hasNodeWait := o.nodeWait != nil && verb == wire.EffectBegin
	if hasNodeWait {
		nodeWait = *o.nodeWait
	}
	// A claim that gets no reply at the end of nodeWait still has all of outagePatience.
	patience, cancel := context.WithTimeout(context.WithoutCancel(ctx), nodeWait+outagePatience)
	defer cancel()
	maybeProcessed := false
	for pause := minBackoff; ; pause = min(2*pause, maxPollInterval) {
		var connectTime time.Duration
		if hasNodeWait && !maybeProcessed {
			connectTime = max(minConnectTime, timeLeft(patience)-outagePatience)
		}
		e, err := o.client.sendForEffect(patience, verb, body, connectTime)
		refusal, isRefusal := errors.AsType[*wire.Error](err)
		switch {
		case err == nil:
			o.recordReply(e)
			return nil, nil
		case errors.Is(err, ErrDenied), errors.Is(err, errClosed), errors.Is(err, nats.ErrConnectionClosed), errors.Is(err, errLedgerReplaced):
			return nil, o.giveUp(err, maybeProcessed || errors.Is(err, ErrNoAnswer))
		case isRefusal:
			o.recordReply(refusal.Effect)
			if !isTransient(verb, refusal.Code, maybeProcessed) {
				return refusal, nil
			}
			maybeProcessed = maybeProcessed || refusal.Code == wire.CommitUnknown || refusal.Code == wire.TokenInvalidated
		case errors.Is(err, ErrNoAnswer), !errors.Is(err, ErrUnreachable):
			maybeProcessed = true
		}
		sleepWithJitter(patience, pause)
		switch left := timeLeft(patience); {
		case left < minResendTime:
			return nil, o.giveUp(err, maybeProcessed)
		case maybeProcessed:
		case ctx.Err() != nil:
			return nil, o.giveUp(fmt.Errorf("%w: %w", ctx.Err(), err), false)
		case hasNodeWait && left <= outagePatience:
			return nil, o.giveUp(err, false)
		case !hasNodeWait && !o.expectsNode() && outagePatience-left > absencePatience:
			return nil, o.giveUp(fmt.Errorf("%w; %s", err, startNodeHint), false)
		}
	}
}

// isTransient reports whether a request that was refused with the code should be resent.
func isTransient(verb wire.Verb, code wire.Code, maybeProcessed bool) bool {
	switch {
	case code == wire.CommitUnknown, code == wire.TokenInvalidated, code == wire.LedgerUnavailable, code == wire.RequestTimeout:
		return true
	case verb == wire.EffectFinish:
		return isOverloadOrOutage(code)
	}
	return maybeProcessed && preLookupCodes[code]
}

// expectsNode reports whether there is a sign that the call's node exists.
func (o *onceCall) expectsNode() bool { return o.node == nil || o.node.isExpected.Load() }

func (o *onceCall) recordReply(e *wire.Effect) {
	if o.node != nil {
		o.node.isExpected.Store(true)
	}
	if e == nil {
		return
	}
	o.effect = e
	if o.snapshot != nil {
		*o.snapshot = *e
	}
}

// giveUp classifies the last error of an exchange, and makes the next call look for the node again.
func (o *onceCall) giveUp(err error, maybeProcessed bool) error {
	if o.node != nil {
		o.node.isStale.Store(true)
	}
	switch {
	case maybeProcessed:
		return wrapWithSentinel(ErrNoAnswer, err)
	case errors.Is(err, ErrDenied):
		return err
	}
	return wrapWithSentinel(ErrUnreachable, err)
}

// sendForEffect sends one request that is safe to resend, and that the ledger answers without waiting.
// Unless connectTime is 0, it limits the wait for an HTTP connection.
func (c *Client) sendForEffect(ctx context.Context, verb wire.Verb, body []byte, connectTime time.Duration) (*wire.Effect, error) {
	if scopeOf(ctx) != nil {
		ctx = unwatchedContext{ctx}
		defer hideFromLabel(ctx)()
	}
	// A report must not queue behind requests for new work.
	if verb != wire.EffectFinish {
		select {
		case c.inFlight <- struct{}{}:
			defer func() { <-c.inFlight }()
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %d requests are already in flight", ErrUnreachable, maxInFlight)
		}
	}
	if c.link.IsClosed() {
		return nil, errClosed
	}
	open := &call{subject: wire.APISubject(c.tenant, c.principal, verb), resendable: true}
	if verb == wire.EffectBegin {
		ctx = context.WithoutCancel(ctx) // a request that has waited for its slot still gets the full time for its reply
		open.process = processName()
	}
	ctx, cancel := context.WithTimeout(ctx, replyGrace)
	defer cancel()
	if _, isHTTP := c.link.(*httpTransport); isHTTP && connectTime > 0 {
		var stop func() bool
		ctx, stop = withConnectTimeout(ctx, connectTime)
		defer stop()
	}
	m, err := c.sendAndWait(ctx, open, body)
	if err != nil {
		return nil, err
	}
	e, err := parseReplyTo[wire.Effect](verb, namesIn(nil, body), m)
	return &e, err
}
