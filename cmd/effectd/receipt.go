package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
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
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		id, err := c.resolveLatest(ctx, l)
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
		e.show(p, func(out *page) { printReceipt(out, p, c.Out) })
		e.printCurrentCost(id)
		return nil
	})
}

func printReceipt(out *page, p *wire.Passport, file string) {
	r := p.Proof.Receipt
	out.field("receipt", string(r.ReceiptID))
	out.field("effect", string(r.EffectID))
	out.field("intent", string(r.IntentSHA256))
	out.field("position", r.DurablePosition.String())
	out.field("committed", formatClockTime(r.CommittedAt))
	out.field("signed by", p.Proof.Key)
	if file == "" {
		out.line("To save the receipt as a file that anyone can verify, pass --out FILE.")
		return
	}
	out.line("Anyone can verify the receipt with effectd verify --passport " + shellQuote(file) + " --key KEY; to print the ledger's public key, run: " + out.addConnectionFlags("effectd keys"))
}

// exportPassport writes a passport, which contains all of one effect's events and no data from
// other effects.
func (c *exportCmd) exportPassport(e *env) error {
	if c.Backup != "" || c.Export != "" || c.From != "" || c.Until != "" || c.Tenant != "" {
		return clierr.Usage("--effect cannot be used with --backup, --export, --from, --until or --tenant", "effectd export --effect ID -o FILE")
	}
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		p, err := fetchPassport(ctx, l, wire.InclusionRequest{EffectID: events.EffectID(c.Effect)})
		if err != nil {
			return err
		}
		if c.Out == "" {
			e.printf("%s", events.CanonicalOf(p)) // the same bytes that --out would write to a file
			return nil
		}
		if err := writePassport(c.Out, p); err != nil {
			return err
		}
		done := exportResult{File: c.Out, Events: len(p.Events)}
		e.show(done, func(out *page) {
			out.line(formatCount(len(p.Events), "event", "events") + " written to " + c.Out + ". Anyone can verify the file with effectd verify --passport " + shellQuote(c.Out) + " --key KEY; to print the ledger's public key, run: " + out.addConnectionFlags("effectd keys"))
		})
		return nil
	})
}

// fetchPassport fetches an effect's events and their inclusion proof.
func fetchPassport(ctx context.Context, l *client.Client, r wire.InclusionRequest) (*wire.Passport, error) {
	// Allow time for the ledger to sign a head that covers the effect's events.
	r.TimeoutMS = terminalWaitTimeout.Milliseconds()
	proof, err := l.Inclusion(ctx, r)
	if err != nil {
		return nil, err
	}
	p := &wire.Passport{V: events.Format, Proof: proof}
	for cursor := ""; ; {
		page, err := client.Call[wire.HistoryRequest, wire.History](ctx, l, wire.EffectHistory, wire.HistoryRequest{EffectID: r.EffectID, Cursor: cursor})
		if err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			if slices.ContainsFunc(proof.Events, func(i wire.Included) bool { return i.Position == item.Position }) {
				if item.Redacted {
					return nil, clierr.Hint(errors.New("cannot build a passport: this user is not allowed to read payloads, and "+
						"events with redacted payloads cannot be verified"), "export the effect as an operator or as the effect's "+
						"producer; if you just need proof that the effect was admitted, use effectd receipt")
				}
				p.Events = append(p.Events, item)
			}
		}
		if cursor = page.Cursor; cursor == "" {
			return p, nil
		}
	}
}

func writePassport(file string, p *wire.Passport) error {
	if err := os.WriteFile(file, append(events.CanonicalOf(p), '\n'), 0o644); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	return nil
}
