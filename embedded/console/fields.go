package console

import (
	"strconv"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A fieldRow is a single value from a JSON document, together with its label. The row's strings are
// escaped for display and are never truncated.
type fieldRow struct {
	Label  string // the path to the value, such as items[0].sku
	Value  string
	IsJSON bool // true if Value holds JSON rather than a string's contents
	// Amount is the value formatted as currency, if the contract declares the field as an amount.
	Amount string
}

// flattenJSON flattens a JSON document into rows, in document order.
func flattenJSON(document events.Raw) []fieldRow { return escapeFields(words.Fields(document)) }

func escapeFields(all []words.Field) (rows []fieldRow) {
	for _, f := range all {
		rows = append(rows, fieldRow{Label: policy.Legible(f.Label), Value: escapeKeepingNewlines(f.Value), IsJSON: f.IsJSON})
	}
	return rows
}

// payloadRows flattens an effect's payload into rows.
func (v *userRequest) payloadRows(x *wire.Effect, payload events.Raw) []fieldRow {
	return v.withAmounts(x, flattenJSON(payload))
}

// withAmounts formats a row as an amount of money if the contract uses its field, unmodified, as the
// cost for exactly one currency.
func (v *userRequest) withAmounts(x *wire.Effect, rows []fieldRow) []fieldRow {
	o := v.state().Operation(x.Operation, x.Version)
	if o == nil {
		return rows
	}
	units := map[string][]events.Unit{}
	for unit, expression := range o.Contract.BoundText() {
		if _, known := v.units.Currency(unit); known {
			units[expression] = append(units[expression], unit)
		}
	}
	for i, r := range rows {
		if in := units["payload."+r.Label]; len(in) == 1 && r.IsJSON {
			if n, err := strconv.ParseInt(r.Value, 10, 64); err == nil {
				rows[i].Amount = v.units.Format(in[0], n)
			}
		}
	}
	return rows
}
