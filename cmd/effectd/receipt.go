package main

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// receiptCmd fetches a receipt, which proves that an effect was admitted. The `verify` command can
// check the receipt offline, using the ledger's public key.
type receiptCmd struct {
	target
	effectRef
	Out string `short:"o" placeholder:"FILE" type:"path" help:"Write the receipt, its proof and the signed head to this file."`
}

// Run implements the command.
func (c *receiptCmd) Run(e *env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		id, err := c.ResolveLatest(ctx, l)
		if err != nil {
			return err
		}
		p, err := fetchPassport(ctx, l, wire.InclusionRequest{EffectID: id, Receipt: true})
		if err != nil {
			return err
		}
		if c.Out != "" {
			if err := writePassport(c.Out, p); err != nil {
				return err
			}
		}
		e.Show(p, func(out *page) { printReceipt(out, p, c.Out) })
		printCurrentCost(e, id)
		return nil
	})
}

func printReceipt(out *page, p *wire.Passport, file string) {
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
	out.Line("Anyone can verify the receipt with effectd verify --passport " + display.ShellWord(file) + " --key KEY; to print the ledger's public key, run: " + out.AddConnectionFlags("effectd keys"))
}
