package client

import (
	"cmp"
	"context"
	"errors"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file tells the node where a function runs, and that it is still running (invariant C9).

const (
	signTimeout = 2 * time.Second
	maxHostName = 253
)

// processName returns the value of [wire.HeaderProcess].
var processName = sync.OnceValue(func() string {
	host, _ := os.Hostname() // without a name, the PID is still useful
	host = regexp.MustCompile(`[^A-Za-z0-9._-]`).ReplaceAllString(cmp.Or(host, "unknown"), "_")
	return events.Process{Host: host[:min(len(host), maxHostName)], PID: int64(os.Getpid())}.String()
})

// acceptsSigns reports whether the node that has granted e accepts signs of life and a report's `ending`.
func acceptsSigns(e *wire.Effect) bool { return e.AliveAfterMS > 0 }

// startSigns schedules the signs of life of a granted call. A call that ends before the first sign is
// due costs only a timer.
func (o *onceCall) startSigns(ctx context.Context) (stop func()) {
	if !acceptsSigns(o.effect) {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	sign, ended := wire.FinishRequest{EffectID: o.effect.EffectID, Claim: o.request.Claim, Outcome: wire.FinishRunning}, make(chan struct{})
	timer := time.AfterFunc(time.Duration(o.effect.AliveAfterMS)*time.Millisecond, func() {
		defer close(ended)
		o.client.sendSigns(ctx, events.CanonicalOf(sign))
	})
	return func() {
		cancel()
		if !timer.Stop() {
			<-ended
		}
	}
}

// sendSigns sends a sign of life until ctx is done, or until an older node has taken over.
func (c *Client) sendSigns(ctx context.Context, sign []byte) {
	ticker := time.NewTicker(wire.AliveInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		sending, cancel := context.WithTimeout(ctx, signTimeout)
		_, err := c.sendForEffect(sending, wire.EffectFinish, sign, 0)
		cancel()
		if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.InvalidRequest {
			return
		}
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
}
