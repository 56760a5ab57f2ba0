package sheet

import (
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/wire"
)

// Report encodes a report as CSV, grouped by the given dimensions. Each amount is given in its cost
// unit and, if the unit has a currency, also in that currency.
func Report(r *wire.Report, by []wire.Dimension) []byte {
	var f file
	for _, d := range by {
		if f.bare(string(d)); d == wire.ByTask {
			f.bare("parent")
		}
	}
	f.bare("unit", "count", "spent", "held", "unknown", "currency", "spent_decimal", "held_decimal", "unknown_decimal")
	f.endRow()
	units := words.UnitsOf(r)
	for i := range r.Items {
		row := &r.Items[i]
		for _, d := range by {
			switch d {
			case wire.ByDay, wire.ByMonth:
				f.bare(row.Label(d))
			case wire.ByTask:
				f.text(row.Label(d), string(row.Parent))
			default:
				f.text(row.Label(d))
			}
		}
		f.text(string(row.Unit))
		f.bare(words.Number(row.Count), words.Number(row.Spent), words.Number(row.Held), words.Number(row.Unknown))
		if c, known := units.Currency(row.Unit); known {
			f.text(c.Code)
			f.bare(units.Decimal(row.Unit, row.Spent), units.Decimal(row.Unit, row.Held), units.Decimal(row.Unit, row.Unknown))
		} else {
			f.bare("", "", "", "")
		}
		f.endRow()
	}
	return f.finish()
}
