package main

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// pendingCmd shows what waits for approval, newest first.
type pendingCmd struct {
	target
	paging
	MinPosition string `name:"min-position" placeholder:"SEQ.N" help:"Answer from this position of the log or later."`
}

// Run implements the command.
func (c *pendingCmd) Run(e *env) error {
	r := wire.PendingRequest{Limit: c.Limit, MinPosition: c.MinPosition}
	return c.call(e, events.RoleApprover, func(ctx context.Context, l *client.Client) error {
		return c.each(e, func(cursor string) (string, error) {
			r.Cursor = cursor
			list, err := l.Pending(ctx, r)
			if err == nil {
				e.show(list, func(p *page) { pendingRows(p, list.Pending, e.now()) })
			}
			return list.Cursor, err
		})
	})
}

// pendingRows is the table of what waits for approval.
func pendingRows(p *page, items []wire.Pending, now time.Time) {
	if len(items) == 0 {
		p.line("nothing waits for approval")
		return
	}
	p.row("EFFECT", "WHAT", "PREVIEW", "WHY", "BUDGET", "LEFT")
	for i := range items {
		x := &items[i]
		p.row(string(x.EffectID), shortened(display.Request(x)), shortened(previewWords(x.Preview, x.Previewed)), shortened(x.Reason), budgetWords(x.Budget),
			duration(max(0, x.ExpiresAt.Time().Sub(now))))
	}
}

// referenceWords say what an effect is that another one names.
func referenceWords(r *wire.Referenced) string {
	if r.Operation == "" {
		return string(r.EffectID) + ", which is gone"
	}
	text := string(r.Operation) + " " + r.Resource + ", " + cmp.Or(string(r.Outcome), string(r.State))
	if len(r.Cost) > 0 {
		text += ", " + amountsText(r.Cost)
	}
	return text
}

// budgetWords are what is left before and after, of what the effect costs; of the
// unit that every effect costs only when it is short.
func budgetWords(budget map[events.Unit]wire.BudgetChange) string {
	var parts []string
	for _, u := range slices.Sorted(maps.Keys(budget)) {
		b := budget[u]
		if u == aggregate.UnitEffects && b.After >= 0 && len(budget) > 1 {
			continue
		}
		text := string(u) + " " + strconv.FormatInt(b.Before, 10) + " → " + strconv.FormatInt(b.After, 10)
		if b.After < 0 {
			text += " NOT ENOUGH"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// shortened fits text into a column.
func shortened(text string) string {
	const most = 60
	if runes := []rune(plain(text)); len(runes) > most {
		return string(runes[:most-1]) + "…"
	}
	return text
}
