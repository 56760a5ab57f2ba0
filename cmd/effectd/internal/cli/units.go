package cli

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// LoadUnits returns the currencies that the ledger declares for its units. It asks the node, or
// reads the settings of a stopped node, once per command.
func (e *Env) LoadUnits() (words.Units, error) {
	if e.declared == nil {
		units, err := e.fetchUnits()
		e.declared = func() (words.Units, error) { return units, err }
	}
	return e.declared()
}

// loadUnitsInUse is like [Env.LoadUnits], but adds the operations' units whose currency is inferred,
// because a currency's code must not select one of two units.
func (e *Env) loadUnitsInUse() (words.Units, error) {
	units, err := e.LoadUnits()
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
func (e *Env) lookUpOperations() (all []wire.Operation) {
	_ = e.askLedger(func(ctx context.Context, l *client.Client) error {
		all = ListOperations(ctx, l)
		return nil
	})
	return all
}

// askLedger runs a lookup on the command's connection, or on a new one. It does nothing for a command
// without connection flags, or for one that reads a copy of the log.
func (e *Env) askLedger(ask func(context.Context, *client.Client) error) error {
	switch {
	case e.Ledger != nil:
		return ask(e.Ctx, e.Ledger)
	case e.target != nil && !e.logSource().IsCopy():
		return e.target.Call(e, cmp.Or(RoleByCommand[e.Command.Path()], events.RoleOperator), ask)
	}
	return nil
}

func (e *Env) fetchUnits() (units words.Units, err error) {
	if source := e.logSource(); source.IsCopy() {
		units, _ = readDeclaredUnits(source.Data) // a copy needs no data directory
		return units, nil
	}
	err = e.askLedger(func(ctx context.Context, l *client.Client) error {
		status, err := l.Status(ctx)
		units = words.NewUnits(status.Units)
		return err
	})
	if e.target == nil || !errors.Is(err, connect.ErrNotRunning) {
		return units, err
	}
	return readDeclaredUnits(e.target.Data)
}

// dropForeignUnits keeps a copy from getting the currencies of another ledger's data directory, unless the user
// has named that directory. It fails if a flag has already been read with them.
func (e *Env) dropForeignUnits(dir string, copied events.LedgerID) error {
	h, err := home.Open(dir, "")
	if isForeign := err == nil && h.LedgerID() != copied; !isForeign || e.HasDataFlag() {
		return nil
	}
	if e.declared != nil && len(e.Units()) > 0 {
		return clierr.Usage("the currencies in "+Sanitize(dir)+" are those of another ledger than the copy's", "pass --data with that ledger's directory, or run the command elsewhere")
	}
	e.declared = func() (words.Units, error) { return nil, nil }
	return nil
}

func readDeclaredUnits(dir string) (words.Units, error) {
	h, err := home.Open(dir, "")
	if err != nil {
		return nil, err
	}
	settings, err := h.LoadConfig()
	return settings.DisplayUnits(), err
}

// Units is like [Env.LoadUnits], for display. If the lookup fails, only the currencies that follow
// from a unit's name are shown.
func (e *Env) Units() words.Units {
	units, _ := e.LoadUnits()
	return units
}

// UnitsFor returns the currencies that are needed to show the given units. It avoids the lookup if
// none of them can be money.
func (p *Page) UnitsFor(all ...events.Unit) words.Units {
	if p.Units == nil || !slices.ContainsFunc(all, func(u events.Unit) bool { return u != aggregate.UnitEffects }) {
		return nil
	}
	return p.Units()
}

// Amounts formats amounts, as in "3 calls, USD 12.50". It returns "" if there are none.
func (p *Page) Amounts(a events.Amounts) string {
	return p.UnitsFor(slices.Collect(maps.Keys(a))...).FormatAll(a)
}

// Cost is like [Page.Amounts] for the cost of an effect, which can be "nothing".
func (p *Page) Cost(a events.Amounts) string {
	return p.UnitsFor(slices.Collect(maps.Keys(a))...).FormatCost(a)
}

// Figure formats an amount for a table that names the unit in another column.
func (p *Page) Figure(unit events.Unit, n int64) string {
	units := p.UnitsFor(unit)
	if _, isMoney := units.Currency(unit); isMoney {
		return units.Format(unit, n)
	}
	return words.Number(n)
}

// BudgetFigures formats the columns MAXIMUM, SPENT, HELD, (UNKNOWN) and FREE.
func (p *Page) BudgetFigures(unit events.Unit, b wire.Budget) (cells []string) {
	for _, n := range []int64{b.Max, b.Spent, b.Reserved, b.Unknown, b.Available} {
		cells = append(cells, p.Figure(unit, n))
	}
	return cells
}

// Limit formats a limit in a form that --limit accepts.
func (p *Page) Limit(l events.TaskLimit) string {
	units := p.UnitsFor(l.Unit)
	if _, isMoney := units.Currency(l.Unit); isMoney {
		return units.FormatLimit(l)
	}
	return l.String()
}

// Event summarizes an event.
func (p *Page) Event(ev *events.Event) string { return p.AllUnits().Event(ev) }

// AllUnits returns the ledger's declared units.
func (p *Page) AllUnits() words.Units {
	if p.Units == nil {
		return nil
	}
	return p.Units()
}

// RestateRefusal returns a refusal's message with its amounts formatted for people.
func (e *Env) RestateRefusal(refusal *wire.Error) string {
	if refusal.Code != wire.BudgetExceeded && refusal.Code != wire.LimitExceeded && refusal.Code != wire.ExposureExceeded {
		return refusal.Message
	}
	return e.Units().Refusal(refusal.Field, refusal.Message, refusal.Shortfall)
}
