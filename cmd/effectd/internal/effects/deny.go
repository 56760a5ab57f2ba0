package effects

import (
	"context"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// DenyCmd signs a denial, which refuses a pending effect permanently.
type DenyCmd struct {
	decisionFlags
	Reason string `placeholder:"TEXT" help:"Reason for the denial, shown to the requester and recorded in the log."`
}

// Run implements the command.
func (c *DenyCmd) Run(e *cli.Env) error {
	return c.decide(e, policy.DecisionDeny, func(p wire.Pending) string { return p.DenyStatement },
		func(l *client.Client, ctx context.Context, r wire.ApprovalRequest) (wire.Effect, error) {
			r.Reason = c.Reason
			return l.Deny(ctx, r)
		})
}

// describeDenial returns what an approver must know before denying x.
func describeDenial(x *wire.Pending) string {
	if x.Guarded { // an agent cannot correct a call, but makes another one
		return "a denial is permanent for this call"
	}
	return "a denial is permanent, so nobody can retry or correct this step afterward; if only the amount or another " +
		"detail is wrong, leave it pending, and ask its producer to correct it instead"
}
