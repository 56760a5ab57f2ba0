package sheet

import (
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/wire"
)

// Report encodes a report as CSV, grouped by the given dimensions. Each amount is given in its cost
// unit and, if the unit has a currency, also in that currency.
func Report(r *wire.Report, by []wire.Dimension) []byte {
	var f csvWriter
	for _, d := range by {
		if f.addUnquoted(string(d)); d == wire.ByTask {
			f.addUnquoted("parent")
		}
	}
	f.addUnquoted("unit", "count", "spent", "held", "unknown", "currency", "spent_decimal", "held_decimal", "unknown_decimal")
	f.endRow()
	units := words.UnitsOf(r)
	for i := range r.Items {
		row := &r.Items[i]
		for _, d := range by {
			switch d {
			case wire.ByDay, wire.ByMonth:
				f.addUnquoted(row.Label(d))
			case wire.ByTask:
				f.addText(row.Label(d), string(row.Parent))
			default:
				f.addText(row.Label(d))
			}
		}
		f.addText(string(row.Unit))
		f.addUnquoted(words.Number(row.Count), words.Number(row.Spent), words.Number(row.Held), words.Number(row.Unknown))
		if c, known := units.Currency(row.Unit); known {
			f.addText(c.Code)
			f.addUnquoted(units.Decimal(row.Unit, row.Spent), units.Decimal(row.Unit, row.Held), units.Decimal(row.Unit, row.Unknown))
		} else {
			f.addUnquoted("", "", "", "")
		}
		f.endRow()
	}
	return f.finish()
}
