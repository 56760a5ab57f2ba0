package main

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// pendingCmd lists the effects that are waiting for approval, newest first.
type pendingCmd struct {
	target
	pagingFlags
	MinPosition string `name:"min-position" placeholder:"SEQ.N" help:"Require the result to reflect the log up to at least this position."`
}

// Run implements the command.
func (c *pendingCmd) Run(e *env) error {
	r := wire.PendingRequest{Limit: c.Limit, MinPosition: c.MinPosition}
	return c.call(e, events.RoleApprover, func(ctx context.Context, l *client.Client) error {
		return c.forEachPage(e, func(cursor string) (string, error) {
			r.Cursor = cursor
			list, err := l.Pending(ctx, r)
			if err == nil {
				e.show(list, func(p *page) { printPending(p, list.Pending, e.now()) })
				if len(list.Pending) == 0 && cursor == "" && !e.json {
					e.note("  → effects waiting for a different group or approver are not listed; to check as another " +
						"approver, run effectd pending --as NAME; to list all prepared effects visible to you, run: effectd list --state prepared")
				}
			}
			return list.Cursor, err
		})
	})
}

// printPending shows pending effects as a table.
func printPending(p *page, items []wire.Pending, now time.Time) {
	if len(items) == 0 {
		p.line("no effects are waiting for your approval")
		return
	}
	p.row("EFFECT", "WHAT", "COST", "PREVIEW", "WHY", "BUDGET", "LEFT")
	for i := range items {
		x := &items[i]
		p.row(string(x.EffectID), p.summarizeRequest(x), p.cost(pendingCost(x)), truncate(describePreview(x.Preview, x.Previewed)), truncate(p.pendingReason(x)), p.describeBudget(x.Budget),
			formatDuration(max(0, x.ExpiresAt.Time().Sub(now))))
	}
	for i := range items {
		if replaced := p.describeReplaced(&items[i]); replaced != "" {
			p.line(string(items[i].EffectID) + " replaces " + replaced)
		}
		for _, control := range p.describeLifts(items[i].Lifts.OrZero(), &items[i]) {
			p.line("approving " + string(items[i].EffectID) + " lifts " + control)
		}
		for _, w := range p.approvalWarnings(policy.DecisionApprove, &items[i]) {
			p.line("warning: " + string(items[i].EffectID) + ": " + w)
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
func (p *page) costFields(x *wire.Pending) map[string]string {
	var values map[string]jsontext.Value
	if p.operations == nil || json.Unmarshal(x.Exposed, &values) != nil {
		return nil
	}
	found, isAmbiguous := map[string]string{}, map[string]bool{}
	for unit, n := range pendingCost(x) {
		if _, isMoney := p.unitsFor(unit).Currency(unit); !isMoney {
			continue
		}
		// x does not name its version, so the field must also equal the cost.
		for _, o := range p.operations() {
			if name, isField := strings.CutPrefix(o.Cost[unit], "payload."); o.Name == x.Operation && isField && string(values[name]) == formatNumber(n) {
				amount := p.figure(unit, n)
				isAmbiguous[name], found[name] = isAmbiguous[name] || found[name] != "" && found[name] != amount, amount
			}
		}
	}
	maps.DeleteFunc(found, func(name, _ string) bool { return isAmbiguous[name] })
	return found
}

// describeReference returns a one-line summary of r, which is an effect that another effect refers
// to.
func (p *page) describeReference(r *wire.Referenced) string {
	if r.Operation == "" {
		return string(r.EffectID) + ", no longer stored"
	}
	text := string(r.Operation) + " " + r.Resource + ", " + cmp.Or(string(r.Outcome), string(r.State))
	if len(r.Cost) > 0 {
		text += ", " + p.amounts(r.Cost)
	}
	return text
}

// describeBudget formats the remaining budget before and after an effect, in each unit that the
// effect costs. It omits the built-in `effects` unit, unless that is the only unit or there is not
// enough of it left.
func (p *page) describeBudget(budget map[events.Unit]wire.BudgetChange) string {
	var parts []string
	for _, u := range slices.Sorted(maps.Keys(budget)) {
		b := budget[u]
		if u == aggregate.UnitEffects && b.After >= 0 && len(budget) > 1 {
			continue
		}
		units := p.unitsFor(u)
		text := p.figure(u, b.Before) + " → " + units.Format(u, b.After)
		if b.After < 0 {
			text += " NOT ENOUGH"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// truncate shortens text to fit a column.
func truncate(text string) string { return truncateTo(text, 60) }

func truncateTo(text string, maxRunes int) string {
	if runes := []rune(sanitize(text)); len(runes) > maxRunes {
		return string(runes[:maxRunes-1]) + "…"
	}
	return text
}
