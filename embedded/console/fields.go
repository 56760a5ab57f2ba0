package console

import (
	"bytes"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/aggregate/policy"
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

// maxLabelLength limits how far a document is flattened. Once a label reaches this length, the
// value is shown as JSON instead of being split into more rows. Every row repeats the labels of its
// parents, so without this limit, long keys would inflate the page size.
const maxLabelLength = 60

// flattenJSON flattens a JSON document into rows, in document order.
func flattenJSON(document events.Raw) []fieldRow {
	if len(document) == 0 || string(document) == "{}" {
		return nil
	}
	dec := jsontext.NewDecoder(bytes.NewReader(document))
	rows, err := appendRows(nil, dec, "")
	if err != nil {
		return []fieldRow{{Label: "value", Value: prettyJSON(document), IsJSON: true}}
	}
	return rows
}

// appendRows reads the next JSON value from dec, flattens it and appends the resulting rows.
func appendRows(rows []fieldRow, dec *jsontext.Decoder, path string) ([]fieldRow, error) {
	kind, label := dec.PeekKind(), policy.Legible(path)
	if path == "" {
		label = "value"
	}
	if kind != '{' && kind != '[' || len(path) >= maxLabelLength {
		value, err := dec.ReadValue()
		if kind == '"' && len(value) > len(`""`) {
			text, err := jsontext.AppendUnquote(nil, value)
			return append(rows, fieldRow{Label: label, Value: escapeKeepingNewlines(string(text))}), err
		}
		return append(rows, fieldRow{Label: label, Value: policy.Legible(string(value)), IsJSON: true}), err
	}
	if _, err := dec.ReadToken(); err != nil {
		return nil, err
	}
	n := 0
	for ; dec.PeekKind() != '}' && dec.PeekKind() != ']'; n++ {
		var err error
		child := path + "[" + strconv.Itoa(n) + "]"
		if kind == '{' {
			var key jsontext.Token
			if key, err = dec.ReadToken(); err != nil {
				return nil, err
			}
			child = fieldPath(path, key.String())
		}
		if rows, err = appendRows(rows, dec, child); err != nil {
			return nil, err
		}
	}
	end, err := dec.ReadToken()
	if err == nil && n == 0 {
		rows = append(rows, fieldRow{Label: label, Value: string(rune(kind)) + end.String(), IsJSON: true})
	}
	return rows, err
}

// fieldPath returns the path of a field in an object. The key is quoted if it could be mistaken for
// a path.
func fieldPath(parent, key string) string {
	if key == "" || bytes.ContainsAny([]byte(key), `.["`) {
		key = strconv.Quote(key)
	}
	if parent == "" {
		return key
	}
	return parent + "." + key
}

// payloadRows flattens an effect's payload into rows. A field is formatted as an amount of money
// only if the contract uses the field, unmodified, as the cost for exactly one currency.
func (v *userRequest) payloadRows(x *wire.Effect, payload events.Raw) []fieldRow {
	rows := flattenJSON(payload)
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
