package effects

import (
	"cmp"
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// AdmitCmd admits a prepared effect. The request must carry the same sealed context that the effect
// was prepared with. If the user omits the run ID or the causal ID, the command reads it from the
// ledger.
type AdmitCmd struct {
	cli.Target
	provenance
	Effect        string `arg:"" optional:"" help:"Effect ID. Omit it to identify the effect by --run-id and --step."`
	BindingDigest string `name:"binding-digest" placeholder:"SHA256" help:"Digest that the effect's binding must match (default: the digest stored in the ledger)."`
}

// Validate checks that the arguments identify an effect. It is called by the kong argument parser.
func (c *AdmitCmd) Validate() error {
	if c.Effect != "" {
		return nil
	}
	return (&cli.EffectRef{RunID: c.RunID, CausalID: c.CausalID}).Validate()
}

// Run implements the command.
func (c *AdmitCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		r, err := c.buildRequest(ctx, l)
		if err != nil {
			return err
		}
		x, err := l.Admit(ctx, r)
		return showEffect(e, &x, cli.MarkOutcomeUnknown(err), true)
	})
}

// buildRequest builds the admit request. Any values that the user omitted are read from the ledger.
func (c *AdmitCmd) buildRequest(ctx context.Context, l *client.Client) (wire.AdmitRequest, error) {
	if c.Effect == "" || c.BindingDigest == "" || c.RunID == "" || c.CausalID == "" {
		ref := wire.GetRequest{EffectID: events.EffectID(c.Effect)}
		if c.Effect == "" {
			ref.RunID, ref.CausalID = events.RunID(c.RunID), events.CausalID(c.CausalID)
		}
		stored, err := cli.GetUnambiguous(ctx, l, ref)
		if err != nil {
			return wire.AdmitRequest{}, err
		}
		c.Effect, c.BindingDigest = string(stored.EffectID), cmp.Or(c.BindingDigest, string(stored.BindingDigest))
		c.RunID, c.CausalID = cmp.Or(c.RunID, string(stored.RunID)), cmp.Or(c.CausalID, string(stored.CausalID))
	}
	return wire.AdmitRequest{EffectID: events.EffectID(c.Effect), BindingDigest: events.Digest(c.BindingDigest), SealedContext: c.sealedContext()}, nil
}
