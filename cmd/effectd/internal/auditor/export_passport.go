package auditor

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// exportPassports writes the passport of an effect, or of each attempt of a step. A passport contains all of
// one effect's events and no data from other effects.
func (c *ExportCmd) exportPassports(e *cli.Env) error {
	if cmp.Or(c.Backup, c.Export, c.From, c.Until, c.Tenant) != "" {
		return clierr.Usage("--effect, --run-id and --step cannot be used with --backup, --export, --from, --until or --tenant", "effectd export --effect ID -o FILE")
	}
	if err := (&cli.EffectRef{Effect: c.Effect, RunID: c.RunID, CausalID: c.Step}).Validate(); err != nil {
		return err
	}
	if c.Effect == "" && c.Out == "" {
		return clierr.Usage("a step has one passport for each attempt, so --out must name a directory", "effectd export --run-id RUN --step STEP --out DIR")
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if c.Effect == "" {
			return c.exportStep(ctx, e, l)
		}
		return c.exportEffect(ctx, e, l)
	})
}

func (c *ExportCmd) exportEffect(ctx context.Context, e *cli.Env, l *client.Client) error {
	id := events.EffectID(c.Effect)
	p, err := view.FetchPassport(ctx, l, wire.InclusionRequest{EffectID: id})
	if err != nil {
		return err
	}
	if x, err := l.Get(ctx, wire.GetRequest{EffectID: id}); err == nil && x.LatestAttempt != "" {
		e.Note("note: this step has a later attempt, %s, which the passport does not cover; to export every attempt, run: effectd export --run-id %s --step %s --out DIR",
			x.LatestAttempt, hint.Quote(string(x.RunID)), hint.Quote(display.OriginalCausalID(&x)))
	}
	if c.Out == "" {
		e.Printf("%s", events.CanonicalOf(p)) // the same bytes that --out would write to a file
		return nil
	}
	if err := view.WritePassport(c.Out, p); err != nil {
		return err
	}
	e.Show(exportResult{File: c.Out, Events: len(p.Events)}, func(out *cli.Page) {
		out.Line(words.Count(len(p.Events), "event", "events") + " written to " + c.Out + ". Anyone can verify the file with effectd verify --passport " + hint.Quote(c.Out) + " --key KEY; to print the ledger's public key, run: " + out.AddConnectionFlags("effectd keys"))
	})
	return nil
}

// exportStep writes the files NUMBER-EFFECT.json, oldest attempt first.
func (c *ExportCmd) exportStep(ctx context.Context, e *cli.Env, l *client.Client) error {
	attempts, err := (&cli.EffectRef{RunID: c.RunID, CausalID: c.Step}).ResolveAll(ctx, l)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(c.Out, 0o700); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	for i, id := range attempts {
		p, err := view.FetchPassport(ctx, l, wire.InclusionRequest{EffectID: id})
		if err != nil {
			return err
		}
		file := filepath.Join(c.Out, fmt.Sprintf("%03d-%s.json", i+1, id))
		if err := view.WritePassport(file, p); err != nil {
			return err
		}
		e.Show(exportResult{File: file, Events: len(p.Events)}, func(out *cli.Page) {
			out.Line(words.Count(len(p.Events), "event", "events") + " written to " + file + ".")
		})
	}
	e.Note("Anyone can verify each file with effectd verify --passport FILE --key KEY; to print the ledger's public key, run: effectd keys")
	return nil
}
