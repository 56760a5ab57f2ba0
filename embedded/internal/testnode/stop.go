package testnode

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// RefundContract is an operation that its producer performs.
const RefundContract = "{name: refund, version: 1, payload: plain, timeout: 10m, adapter: {kind: caller}}"

var claimSecret = fmt.Sprintf("%064d", 1)

// NewBeginCall returns a request that claims a refund.
func NewBeginCall(c *client.Client, key string) func(context.Context) (wire.Effect, error) {
	return func(ctx context.Context) (wire.Effect, error) {
		return client.Call[wire.BeginRequest, wire.Effect](ctx, c, wire.EffectBegin,
			wire.BeginRequest{Operation: "refund", Key: key, TaskID: "shop", Payload: events.Raw("{}"), Claim: claimSecret})
	}
}

// NewFinishCall returns a request that reports the success of a refund.
func NewFinishCall(c *client.Client, call wire.Effect) func(context.Context) (wire.Effect, error) {
	return func(ctx context.Context) (wire.Effect, error) {
		return client.Call[wire.FinishRequest, wire.Effect](ctx, c, wire.EffectFinish,
			wire.FinishRequest{EffectID: call.EffectID, Claim: claimSecret, Outcome: events.OutcomeSucceeded})
	}
}

// BeginStop stops the node in the background. The fixture stays usable until the test calls `await`.
func (r *Fixture) BeginStop() (await func()) {
	stopped, node := make(chan error, 1), r.Node
	go func() { stopped <- node.Stop(context.Background()) }()
	return func() {
		r.Helper()
		Must(r, Receive(r, "the node stops", stopped))
		r.CloseClients()
		r.Node = nil
	}
}

// AwaitRefusalOfNewWork waits until a stopping node is the leader, and refuses new work.
func (r *Fixture) AwaitRefusalOfNewWork() {
	r.Helper()
	Eventually(r, "a stopping node refuses new work", func() bool {
		_, err := r.UserClient("operator").TaskOpen(r.Context(), wire.TaskOpenRequest{})
		refusal, ok := errors.AsType[*wire.Error](err)
		return ok && refusal.Code == wire.LedgerUnavailable && refusal.DueTo == wire.CauseStopping
	})
}
