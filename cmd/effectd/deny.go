package main

import (
	"context"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// denyCmd signs a denial, which refuses a pending effect permanently.
type denyCmd struct {
	decisionFlags
	Reason string `placeholder:"TEXT" help:"Reason for the denial, shown to the requester and recorded in the log."`
}

// Run implements the command.
func (c *denyCmd) Run(e *env) error {
	return c.decide(e, policy.DecisionDeny, func(p wire.Pending) string { return p.DenyStatement },
		func(l *client.Client, ctx context.Context, r wire.ApprovalRequest) (wire.Effect, error) {
			r.Reason = c.Reason
			return l.Deny(ctx, r)
		})
}
