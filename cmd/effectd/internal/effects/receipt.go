package effects

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ReceiptCmd fetches a receipt, which proves that an effect was admitted. The `verify` command can
// check the receipt offline, using the ledger's public key.
type ReceiptCmd struct {
	cli.Target
	cli.EffectRef
	Out string `short:"o" placeholder:"FILE" type:"path" help:"Write the receipt, its proof and the signed head to this file."`
}

// Run implements the command.
func (c *ReceiptCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		id, err := c.ResolveLatest(ctx, l)
		if err != nil {
			return err
		}
		p, err := view.FetchPassport(ctx, l, wire.InclusionRequest{EffectID: id, Receipt: true})
		if err != nil {
			return err
		}
		if c.Out != "" {
			if err := view.WritePassport(c.Out, p); err != nil {
				return err
			}
		}
		e.Show(p, func(out *cli.Page) { printReceipt(out, p, c.Out) })
		printCurrentCost(e, id)
		return nil
	})
}

func printReceipt(out *cli.Page, p *wire.Passport, file string) {
	r := p.Proof.Receipt
	out.Field("receipt", string(r.ReceiptID))
	out.Field("effect", string(r.EffectID))
	out.Field("intent", string(r.IntentSHA256))
	out.Field("position", r.DurablePosition.String())
	out.Field("committed", display.Time(r.CommittedAt))
	out.Field("signed by", p.Proof.Key)
	if file == "" {
		out.Line("To save the receipt as a file that anyone can verify, pass --out FILE.")
		return
	}
	out.Line("Anyone can verify the receipt with " + hint.New("verify", "--passport %s --key KEY", file).String() +
		"; to print the ledger's public key, run: " + out.Suggest(hint.New("keys", "")))
}
