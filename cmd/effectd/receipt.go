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

// receiptCmd proves the admission of an effect: a file that verify checks anywhere,
// with the public key of the ledger.
type receiptCmd struct {
	target
	effectRef
	Out string `short:"o" placeholder:"FILE" type:"path" help:"Write receipt, proof and signed head to this file."`
}

// Run implements the command.
func (c *receiptCmd) Run(e *env) error {
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		id, err := c.id(ctx, l)
		if err != nil {
			return err
		}
		p, err := passport(ctx, l, wire.InclusionRequest{EffectID: id, Receipt: true})
		if err != nil {
			return err
		}
		if c.Out != "" {
			if err := writePassport(c.Out, p); err != nil {
				return err
			}
		}
		e.show(p, func(out *page) { receiptPage(out, p, c.Out) })
		return nil
	})
}

func receiptPage(out *page, p *wire.Passport, file string) {
	r := p.Proof.Receipt
	out.field("receipt", string(r.ReceiptID))
	out.field("effect", string(r.EffectID))
	out.field("intent", string(r.IntentSHA256))
	out.field("position", r.DurablePosition.String())
	out.field("committed", clockTime(r.CommittedAt))
	out.field("signed by", p.Proof.Key)
	if file == "" {
		out.line("Write it to a file, and anybody can check it: --out FILE")
		return
	}
	out.line("Anybody can check it: effectd verify --passport " + file + " --key KEY; " + out.next("effectd keys") + " shows the key.")
}

// passport writes all that the log has of one effect, and nothing of another.
func (c *exportCmd) passport(e *env) error {
	if c.Backup != "" || c.Export != "" || c.From != "" || c.Until != "" || c.Tenant != "" {
		return clierr.Usage("--effect goes with none of --backup, --export, --from, --until and --tenant", "effectd export --effect ID -o FILE")
	}
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		p, err := passport(ctx, l, wire.InclusionRequest{EffectID: events.EffectID(c.Effect)})
		if err != nil {
			return err
		}
		if c.Out == "" {
			e.tell("%s", events.CanonicalOf(p)) // the very file
			return nil
		}
		if err := writePassport(c.Out, p); err != nil {
			return err
		}
		done := exported{File: c.Out, Events: len(p.Events)}
		e.show(done, func(out *page) {
			out.line(count(len(p.Events), "event", "events") + " written to " + c.Out + ". Anybody can check it: effectd verify --passport " + c.Out + " --key KEY; " + out.next("effectd keys") + " shows the key.")
		})
		return nil
	})
}

// passport puts the events of an effect and their proof together.
func passport(ctx context.Context, l *client.Client, r wire.InclusionRequest) (*wire.Passport, error) {
	r.TimeoutMS = endWithin.Milliseconds() // for a head that covers it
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
					return nil, clierr.Hint(errors.New("this user does not read payloads, so its copy of the events proves nothing"), "have an operator or the producer export the effect; effectd receipt proves the admission without them")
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
