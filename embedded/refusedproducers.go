package embedded

import (
	"context"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// This file collects the refusals of producers for `ledger.attention`. Each node records its own, and reports them
// to the others.

// observeReply is called with the outcome of each request of an authenticated user.
func (n *Node) observeReply(ctx context.Context, r endpoint.Request, refusal *wire.Error) {
	recordReply(ctx, n.monitor, r, refusal)
	if refusal == nil || refusal.Code != wire.Forbidden && refusal.Code != wire.UnknownOperation {
		return
	}
	cause := attention.RefusalCause{Tenant: r.Tenant, Principal: r.Principal, Code: refusal.Code}
	if refusal.Code == wire.UnknownOperation {
		var request struct {
			Operation events.OperationName `json:"operation"`
			Version   int64                `json:"version"`
		}
		_ = json.Unmarshal(r.Body, &request) // the handler has decoded it
		cause.Operation, cause.Version = request.Operation, request.Version
	}
	n.noteRefusedProducer(cause)
}

// noteExpiredUser is called if the embedded server refuses the connection of an expired user.
func (n *Node) noteExpiredUser(u events.User) {
	n.noteRefusedProducer(attention.RefusalCause{Tenant: u.Tenant, Principal: u.Principal, Code: wire.Forbidden})
}

func (n *Node) noteRefusedProducer(c attention.RefusalCause) {
	n.queue.refusals.producers.Add(n.newestState(), c, n.ledger.Instant())
}

// ownRefusals returns the refusals of this node that need attention.
func (n *Node) ownRefusals() []attention.Refusal {
	return n.queue.refusals.producers.Open(n.newestState(), n.ledger.Instant())
}

// allRefusals adds those of the other nodes.
func (n *Node) allRefusals() []attention.Refusal {
	all := n.ownRefusals()
	for _, r := range n.peerReports() {
		all = append(all, r.Refusals...)
	}
	return all
}
