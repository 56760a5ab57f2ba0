package words

import (
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// UnitsOf returns the currencies that a report specifies.
func UnitsOf(r *wire.Report) Units { return NewUnits(r.Units) }

// NewUnits returns the currencies that a reply specifies.
func NewUnits(declared map[events.Unit]wire.Currency) Units {
	units := Units{}
	for u, c := range declared {
		units[u] = Currency(c)
	}
	return units
}

// Restriction returns a phrase that explains why a report may be incomplete. The phrase starts in
// lower case and has no final period.
func Restriction(operations []events.OperationName) string {
	const most = 8
	var names []string
	for _, name := range operations[:min(len(operations), most)] {
		names = append(names, string(name))
	}
	text := strings.Join(names, ", ")
	if len(operations) > most {
		text += " and " + Count(len(operations)-most, "other operation", "other operations")
	}
	return "these figures may be incomplete, because the policy may prevent you from seeing some effects of " + text
}
