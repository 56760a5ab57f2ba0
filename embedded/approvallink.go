package embedded

import (
	"context"

	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// addApprovalURL is middleware that adds the console's address to a reply about an effect that is
// waiting for approval. The address contains no credential, because the producer receives it.
func (n *Node) addApprovalURL(next endpoint.Serve) endpoint.Serve {
	withURL := func(v *wire.Effect) *wire.Effect {
		if v == nil || v.State != wire.StatePrepared {
			return v
		}
		console := n.dir.Config.Console.URL // set even if another node serves the console
		if served := n.announcer.servedConsoleURL.Load(); served != nil {
			console = *served
		}
		if console == "" {
			return v
		}
		copied := *v // the original may be shared with other callers
		copied.ApprovalURL = console + "/effects/" + string(v.EffectID)
		return &copied
	}
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		if v, ok := reply.(*wire.Effect); ok {
			reply = withURL(v)
		}
		if refusal != nil && refusal.Effect != nil {
			copied := *refusal
			copied.Effect = withURL(refusal.Effect)
			refusal = &copied
		}
		return reply, refusal
	}
}
