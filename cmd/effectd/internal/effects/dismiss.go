package effects

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// DismissCmd silences work that needs attention.
type DismissCmd struct {
	cli.Target
	backlogFlags
	Reason string `required:"" placeholder:"TEXT" help:"Reason for dismissing the work, recorded in the log."`
}

// Validate is called by kong.
func (c *DismissCmd) Validate() error {
	switch {
	case c.Cause == "" && c.Step == "" && len(c.Effects) == 0:
		return clierr.UsageWithCommand("specify effect IDs, --cause, or --run-id and --step", toSeeAttention, showAttention)
	case c.Cause.IsDismissedAsItem() && (c.Task+c.RunID != "" || c.Absent != nil):
		return clierr.Usage(words.ItemsWithoutEffects(c.Cause)+" can be selected only by --operation", "")
	case strings.TrimSpace(c.Reason) == "":
		return clierr.Usage("explain with --reason why the work needs no more attention", "")
	}
	return c.validate()
}

// Run implements the command.
func (c *DismissCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if c.Cause.IsDismissedAsItem() {
			return c.dismissItems(e, l)
		}
		b, err := c.load(e, l, c.buildRequest())
		if err != nil {
			return err
		}
		for _, s := range b {
			s.skip(s.concern.NoDismissal)
		}
		if err := b.confirm(e, c.Yes, "Dismiss them?", func(p *cli.Page) {
			p.Field("note", "this only silences them, and changes nothing else; an effect that was not admitted still counts toward its producer's quota")
			p.Field("warning", "work that was done by hand needs effectd revoke, which closes its step permanently")
		}); err != nil {
			return err
		}
		return b.report(e, "dismissed", b.apply(e, backlogConcurrency, func(s *backlogStep) error {
			r := wire.DismissRequest{EffectID: s.EffectID, Reason: c.Reason, UnchangedSince: s.reviewed.String()}
			_, err := client.Call[wire.DismissRequest, wire.Effect](ctx, l, wire.EffectDismiss, r)
			return err
		}))
	})
}

// dismissItems dismisses denied requests or keys, which have no effects.
func (c *DismissCmd) dismissItems(e *cli.Env, l *client.Client) error {
	if err := view.CheckAttentionSupport(e.Ctx, l); err != nil {
		return err
	}
	a, err := l.Attention(e.Ctx)
	if err != nil {
		return err
	}
	items := slices.DeleteFunc(a.Items, func(item wire.AttentionItem) bool {
		isOtherOperation := c.Operation != "" && c.Operation != string(item.Operation)
		return item.Cause != c.Cause || isOtherOperation
	})
	name := func(item wire.AttentionItem) string { return cmp.Or(string(item.Operation), "no registered operation") }
	if len(items) == 0 {
		e.NoteUnknownOperation(l, c.Operation)
	} else if err := e.RequireConsent(c.Yes, "Dismiss them?", func(p *cli.Page) {
		for _, item := range items {
			p.Row("selected", name(item), describeItem(p, item))
		}
	}); err != nil {
		return err
	}
	var result BacklogResult
	for _, item := range items {
		r := wire.DenialDismissRequest{Operation: item.Operation, Through: item.Through, Reason: c.Reason}
		if c.Cause.ConcernsKeys() { // a node of 0.10.0 has no such items, and refuses the member
			r.Cause = c.Cause
		}
		_, failure := client.Call[wire.DenialDismissRequest, wire.DenialDismissReply](e.Ctx, l, wire.DenialDismiss, r)
		if failure == nil {
			result.Count += item.Count
			continue
		}
		err = cli.MarkOutcomeUnknown(failure)
		if _, isRefused := refusalOfOneStep(failure); !isRefused {
			break
		}
		e.Note("skipped the %s of %s", words.ItemsWithoutEffects(c.Cause), cli.Sanitize(name(item)+": "+failure.Error()))
	}
	e.Show(result, func(p *cli.Page) {
		p.Field("dismissed", words.CountWithoutEffects(result.Count, c.Cause))
	})
	return err
}
