package client

import (
	"cmp"
	"context"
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

// startSigns schedules the signs of life of a granted call. A call that ends before the first sign is
// due costs only a timer.
func (o *onceCall) startSigns(ctx context.Context) (stop func()) {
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

// sendSigns sends a sign of life until ctx is done.
func (c *Client) sendSigns(ctx context.Context, sign []byte) {
	ticker := time.NewTicker(wire.AliveInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		sending, cancel := context.WithTimeout(ctx, signTimeout)
		_, _ = c.sendForEffect(sending, wire.EffectFinish, sign, 0) // the next sign makes up for a lost one
		cancel()
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
}
