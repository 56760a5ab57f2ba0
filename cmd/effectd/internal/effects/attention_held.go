package effects

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// showHolds prints every hold for which the caller's effects wait.
func showHolds(ctx context.Context, e *cli.Env, l *client.Client) error {
	holds, err := listHolds(ctx, l)
	if err != nil {
		return err
	}
	if e.JSON {
		for _, h := range holds {
			e.PrintJSON(h)
		}
		return nil
	}
	if len(holds) == 0 {
		e.Printf("nothing that you may see waits for a hold%s", e.InTenant())
		return nil
	}
	e.PrintPage(func(p *cli.Page) {
		p.Row("OPERATION", "HELD", "NAME", "WAITING", "LATEST SEND", "SINCE", "NEXT TRY")
		for _, h := range holds {
			scope, name := nameHold(h)
			next := "-"
			if h.Until != 0 {
				next = "in " + words.Duration(max(0, h.Until.Time().Sub(e.Now())))
			}
			p.Row(string(h.Operation)+" v"+words.Number(h.Version), scope, name, words.Number(h.Effects), describeLatestSend(h), formatSince(h.Since, e.Now()), next)
		}
	})
	if slices.ContainsFunc(holds, func(h wire.Hold) bool { return h.TaskID != "" }) {
		e.Note("  → to set a task aside, and stop its tests: %s", hint.New("pause", "--task TASK --reason TEXT"))
		e.Note("  → to end one task's hold (%s): %s", words.ResumeRisk, hint.New("resume", "--task TASK"))
	}
	return nil
}

func listHolds(ctx context.Context, l *client.Client) (all []wire.Hold, _ error) {
	for r := (wire.AttentionRequest{Held: true}); ; {
		page, err := client.Call[wire.AttentionRequest, wire.Attention](ctx, l, wire.LedgerAttention, r)
		if err != nil {
			return nil, err
		}
		all, r.Cursor = append(all, page.Holds...), page.Cursor
		if r.Cursor == "" {
			return all, nil
		}
	}
}

func nameHold(h wire.Hold) (scope, name string) {
	switch {
	case h.TaskID != "":
		return "task", string(h.TaskID)
	case h.Resource != "":
		return "resource", h.Resource
	}
	return "version", "-"
}

func describeLatestSend(h wire.Hold) string {
	text := "failed"
	if h.Throttled || h.HeldBy == wire.HeldByRetryAfter {
		text = "throttled"
	}
	if h.Status != 0 {
		text += " (" + words.Number(h.Status) + ")"
	}
	return text
}
