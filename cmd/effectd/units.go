package main

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// loadUnits returns the currencies that the ledger declares for its units. It asks the node, or
// reads the settings of a stopped node, once per command.
func (e *env) loadUnits() (words.Units, error) {
	if e.declared == nil {
		units, err := e.fetchUnits()
		e.declared = func() (words.Units, error) { return units, err }
	}
	return e.declared()
}

// loadUnitsInUse is like [env.loadUnits], but adds the operations' units whose currency is inferred,
// because a currency's code must not select one of two units.
func (e *env) loadUnitsInUse() (words.Units, error) {
	units, err := e.loadUnits()
	if err != nil || len(units) == 0 {
		return units, err
	}
	var used []events.Unit
	registered := e.lookUpOperations()
	for _, o := range registered {
		used = append(used, o.Units...)
	}
	if registered == nil { // any unit may be in use
		for _, c := range units {
			used = append(used, words.InferredUnit(c.Code))
		}
	}
	return units.Including(used...), nil
}

// lookUpOperations returns the registered operations, or nil if they cannot be listed.
func (e *env) lookUpOperations() (all []wire.Operation) {
	_ = e.askLedger(func(ctx context.Context, l *client.Client) error {
		all = listOperations(ctx, l)
		return nil
	})
	return all
}

// askLedger runs a lookup on the command's connection, or on a new one. It does nothing for a command
// without connection flags.
func (e *env) askLedger(ask func(context.Context, *client.Client) error) error {
	switch {
	case e.ledger != nil:
		return ask(e.ctx, e.ledger)
	case e.target != nil:
		return e.target.call(e, cmp.Or(roleByCommand[e.command.Path()], events.RoleOperator), ask)
	}
	return nil
}

func (e *env) fetchUnits() (units words.Units, err error) {
	err = e.askLedger(func(ctx context.Context, l *client.Client) error {
		status, err := l.Status(ctx)
		units = words.NewUnits(status.Units)
		return err
	})
	if e.target == nil || !errors.Is(err, connect.ErrNotRunning) {
		return units, err
	}
	h, err := home.Open(e.target.Data, "")
	if err != nil {
		return nil, err
	}
	settings, err := h.LoadConfig()
	return settings.DisplayUnits(), err
}

// units is like [env.loadUnits], for display. If the lookup fails, only the currencies that follow
// from a unit's name are shown.
func (e *env) units() words.Units {
	units, _ := e.loadUnits()
	return units
}

// unitsFor returns the currencies that are needed to show the given units. It avoids the lookup if
// none of them can be money.
func (p *page) unitsFor(all ...events.Unit) words.Units {
	if p.units == nil || !slices.ContainsFunc(all, func(u events.Unit) bool { return u != aggregate.UnitEffects }) {
		return nil
	}
	return p.units()
}

// amounts formats amounts, as in "3 calls, USD 12.50". It returns "" if there are none.
func (p *page) amounts(a events.Amounts) string {
	return p.unitsFor(slices.Collect(maps.Keys(a))...).FormatAll(a)
}

// cost is like [page.amounts] for the cost of an effect, which can be "nothing".
func (p *page) cost(a events.Amounts) string {
	return p.unitsFor(slices.Collect(maps.Keys(a))...).FormatCost(a)
}

// figure formats an amount for a table that names the unit in another column.
func (p *page) figure(unit events.Unit, n int64) string {
	units := p.unitsFor(unit)
	if _, isMoney := units.Currency(unit); isMoney {
		return units.Format(unit, n)
	}
	return formatNumber(n)
}

// budgetFigures formats the columns MAXIMUM, SPENT, HELD, (UNKNOWN) and FREE.
func (p *page) budgetFigures(unit events.Unit, b wire.Budget) (cells []string) {
	for _, n := range []int64{b.Max, b.Spent, b.Reserved, b.Unknown, b.Available} {
		cells = append(cells, p.figure(unit, n))
	}
	return cells
}

// limit formats a limit in a form that --limit accepts.
func (p *page) limit(l events.TaskLimit) string {
	units := p.unitsFor(l.Unit)
	if _, isMoney := units.Currency(l.Unit); isMoney {
		return units.FormatLimit(l)
	}
	return l.String()
}

// event summarizes an event.
func (p *page) event(ev *events.Event) string { return p.allUnits().Event(ev) }

func (p *page) allUnits() words.Units {
	if p.units == nil {
		return nil
	}
	return p.units()
}

// restateRefusal returns a refusal's message with its amounts formatted for people.
func (e *env) restateRefusal(refusal *wire.Error) string {
	if refusal.Code != wire.BudgetExceeded && refusal.Code != wire.LimitExceeded && refusal.Code != wire.ExposureExceeded {
		return refusal.Message
	}
	return e.units().Refusal(refusal.Field, refusal.Message, refusal.Shortfall)
}
