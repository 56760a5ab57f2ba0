package embedded

import (
	"context"
	"net/http"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/webhook"
	"github.com/effectd/effectd/events"
)

// newWebhookHandler returns the handler for webhooks. A standby classifies each webhook locally,
// and forwards only the classification to the leader.
func (n *Node) newWebhookHandler() http.Handler {
	return webhook.New(webhook.Config{Ledger: n.ledger, Current: n.currentState, AttemptsWithKey: n.queries.AttemptsWithKey, Collected: n.queries.Collected,
		Payloads: n.payloads,
		Secret:   n.secret, Now: time.Now, Observe: n.monitor.Webhook, Logger: n.logger})
}

// currentState waits for the projection to catch up with the log, and then returns its state.
func (n *Node) currentState(ctx context.Context) (*aggregate.State, error) {
	o, err := n.ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{})
	if err == nil {
		err = n.store.projection.AwaitPosition(ctx, events.Position{Seq: o.State.Seq()})
	}
	if err != nil {
		return nil, err
	}
	return n.store.projection.State(), nil
}
