package effects

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// PendingCmd lists the effects that are waiting for approval, newest first.
type PendingCmd struct {
	cli.Target
	pagingFlags
	MinPosition string `name:"min-position" placeholder:"SEQ.N" help:"Require the result to reflect the log up to at least this position."`
}

// Run implements the command.
func (c *PendingCmd) Run(e *cli.Env) error {
	r := wire.PendingRequest{Limit: c.Limit, MinPosition: c.MinPosition}
	return c.Call(e, events.RoleApprover, func(ctx context.Context, l *client.Client) error {
		return c.forEachPage(e, func(cursor string) (string, error) {
			r.Cursor = cursor
			list, err := l.Pending(ctx, r)
			for err == nil && len(list.Pending) == 0 && list.Cursor != "" { // the page has ended at the node's scan limit
				r.Cursor = list.Cursor
				list, err = l.Pending(ctx, r)
			}
			if err == nil {
				e.Show(list, func(p *cli.Page) { PrintPending(p, list.Pending, e.Now()) })
				if len(list.Pending) == 0 && cursor == "" && !e.JSON {
					e.Note("  → effects waiting for a different group or approver are not listed; to check as another "+
						"approver, run %s; to list all prepared effects visible to you, run: %s",
						hint.New("pending", "--as NAME"), hint.New("list", "--state prepared"))
				}
			}
			return list.Cursor, err
		})
	})
}

// PrintPending shows pending effects as a table.
func PrintPending(p *cli.Page, items []wire.Pending, now time.Time) {
	if len(items) == 0 {
		p.Line("no effects are waiting for your approval")
		return
	}
	p.Row("EFFECT", "WHAT", "COST", "PREVIEW", "WHY", "BUDGET", "LEFT")
	for i := range items {
		x := &items[i]
		p.Row(string(x.EffectID), summarizeRequest(p, x), p.Cost(pendingCost(x)), truncate(describePreview(x.Preview, x.Previewed)), truncate(pendingReason(p, x)), describeBudget(p, x.Budget),
			words.Duration(max(0, x.ExpiresAt.Time().Sub(now))))
	}
	for i := range items {
		if replaced := describeReplaced(p, &items[i]); replaced != "" {
			p.Line(string(items[i].EffectID) + " replaces " + replaced)
		}
		for _, control := range describeLifts(p, items[i].Lifts.OrZero(), &items[i]) {
			p.Line("approving " + string(items[i].EffectID) + " lifts " + control)
		}
		for _, w := range approvalWarnings(p, policy.DecisionApprove, &items[i]) {
			p.Line("warning: " + string(items[i].EffectID) + ": " + w)
		}
	}
}

// pendingCost returns the maximum cost of a pending effect.
func pendingCost(x *wire.Pending) events.Amounts {
	cost := events.Amounts{}
	for u, b := range x.Budget {
		if u != aggregate.UnitEffects {
			cost[u] = b.Before - b.After
		}
	}
	return cost
}

// costFields returns the amounts of money that x's exposed fields stand for. A field qualifies only if
// the operation uses it, unmodified, as the cost in exactly one currency.
func costFields(p *cli.Page, x *wire.Pending) map[string]string {
	var values map[string]jsontext.Value
	if p.Operations == nil || json.Unmarshal(x.Exposed, &values) != nil {
		return nil
	}
	found, isAmbiguous := map[string]string{}, map[string]bool{}
	for unit, n := range pendingCost(x) {
		if _, isMoney := p.UnitsFor(unit).Currency(unit); !isMoney {
			continue
		}
		// x does not name its version, so the field must also equal the cost.
		for _, o := range p.Operations() {
			if name, isField := strings.CutPrefix(o.Cost[unit], "payload."); o.Name == x.Operation && isField && string(values[name]) == words.Number(n) {
				amount := p.Figure(unit, n)
				isAmbiguous[name], found[name] = isAmbiguous[name] || found[name] != "" && found[name] != amount, amount
			}
		}
	}
	maps.DeleteFunc(found, func(name, _ string) bool { return isAmbiguous[name] })
	return found
}

// describeReference returns a one-line summary of r, which is an effect that another effect refers
// to.
func describeReference(p *cli.Page, r *wire.Referenced) string {
	if r.Operation == "" {
		return string(r.EffectID) + ", no longer stored"
	}
	text := string(r.Operation) + " " + r.Resource + ", " + cmp.Or(string(r.Outcome), string(r.State))
	if len(r.Cost) > 0 {
		text += ", " + p.Amounts(r.Cost)
	}
	return text
}

// describeBudget formats the remaining budget before and after an effect, in each unit that the
// effect costs. It omits the built-in `effects` unit, unless that is the only unit or there is not
// enough of it left.
func describeBudget(p *cli.Page, budget map[events.Unit]wire.BudgetChange) string {
	var parts []string
	for _, u := range slices.Sorted(maps.Keys(budget)) {
		b := budget[u]
		if u == aggregate.UnitEffects && b.After >= 0 && len(budget) > 1 {
			continue
		}
		units := p.UnitsFor(u)
		text := p.Figure(u, b.Before) + " → " + units.Format(u, b.After)
		if b.After < 0 {
			text += " NOT ENOUGH"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// truncate shortens text to fit a column.
func truncate(text string) string { return cli.TruncateTo(text, 60) }
