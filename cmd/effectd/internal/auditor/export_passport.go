package auditor

import (
	"context"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// exportPassport writes a passport, which contains all of one effect's events and no data from
// other effects.
func (c *ExportCmd) exportPassport(e *cli.Env) error {
	if c.Backup != "" || c.Export != "" || c.From != "" || c.Until != "" || c.Tenant != "" {
		return clierr.Usage("--effect cannot be used with --backup, --export, --from, --until or --tenant", "effectd export --effect ID -o FILE")
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		p, err := view.FetchPassport(ctx, l, wire.InclusionRequest{EffectID: events.EffectID(c.Effect)})
		if err != nil {
			return err
		}
		if c.Out == "" {
			e.Printf("%s", events.CanonicalOf(p)) // the same bytes that --out would write to a file
			return nil
		}
		if err := view.WritePassport(c.Out, p); err != nil {
			return err
		}
		done := exportResult{File: c.Out, Events: len(p.Events)}
		e.Show(done, func(out *cli.Page) {
			out.Line(words.Count(len(p.Events), "event", "events") + " written to " + c.Out + ". Anyone can verify the file with effectd verify --passport " + display.ShellWord(c.Out) + " --key KEY; to print the ledger's public key, run: " + out.AddConnectionFlags("effectd keys"))
		})
		return nil
	})
}
