package client

import (
	"context"
	"errors"
	"net/http/httptrace"
	"os"
	"time"

	"github.com/effectd/effectd/events/base/duration"
)

// This file implements $EFFECTD_NODE_WAIT, which applies only while no claim can have been made.

// minConnectTime lets a call reach a healthy node, however short its wait is.
const minConnectTime = time.Second

// readNodeWait returns nil if the variable is not set.
func readNodeWait() (*time.Duration, error) {
	const variable = "EFFECTD_NODE_WAIT"
	text := os.Getenv(variable)
	if text == "" {
		return nil, nil
	}
	wait, err := duration.Parse(text)
	if err != nil || wait < 0 {
		return nil, newArgumentError(variable, "must be a duration such as 0, 500ms or 2s")
	}
	return &wait, nil
}

// awaitDiscovery looks for a local node until it has started, or the wait ends.
func (o *onceCall) awaitDiscovery(ctx context.Context) error {
	err := o.discover()
	if o.nodeWait == nil || os.Getenv("EFFECTD_URL") != "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, *o.nodeWait)
	defer cancel()
	for err != nil && ctx.Err() == nil {
		sleepWithJitter(ctx, maxPollInterval)
		err = o.discover()
	}
	return err
}

// withConnectTimeout cancels an HTTP request that has no connection after d, as with a host that is off.
func withConnectTimeout(ctx context.Context, d time.Duration) (_ context.Context, stop func() bool) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(d, func() { cancel(errors.New("no connection within EFFECTD_NODE_WAIT")) })
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { timer.Stop() }}), timer.Stop
}
