package batch

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/currency"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
)

// A field is a member of the payload that a column fills.
type field struct {
	name    string
	path    []string
	types   []string // empty if the schema allows any type
	column  int
	numbers *table.Amounts // nil unless the cells are numbers
	money   words.Currency
}

func (f *field) allows(kind string) bool {
	return len(f.types) == 0 || slices.Contains(f.types, kind)
}

func (f *field) allowsNumbers() bool { return f.allows("integer") || f.allows("number") }

// mapColumns decides which column fills each field.
func (p *Plan) mapColumns() error {
	fields, err := listFields(p.terms.Input)
	if err != nil {
		return err
	}
	flagged := slices.Concat(slices.Sorted(maps.Keys(p.options.Columns)), slices.Sorted(maps.Keys(p.options.Money)))
	if len(fields) == 0 { // the schema accepts any member
		mapped := slices.Collect(maps.Values(p.options.Columns))
		others := slices.DeleteFunc(slices.Clone(p.file.Columns), func(c string) bool { return c == "" || slices.Contains(mapped, c) })
		for _, name := range slices.Concat(flagged, others) {
			fields[name] = &field{name: name, path: []string{name}}
		}
	}
	names := slices.Sorted(maps.Keys(fields))
	for _, name := range flagged {
		if fields[name] == nil {
			return fmt.Errorf("the operation %s has no field %q; --column and --money start with one of %q", p.terms.Name, name, names)
		}
	}
	for _, name := range names {
		if column := cmp.Or(p.options.Columns[name], name); p.file.Has(column) {
			p.problems.add(p.addField(*fields[name], column))
		}
	}
	if err := p.problems.err(); err != nil {
		return err
	}
	for _, name := range names {
		isNeeded := p.terms.contract.Requires(name) || slices.Contains(flagged, name)
		if isNeeded && !slices.ContainsFunc(p.fields, func(f field) bool { return f.name == name || f.path[0] == name }) {
			p.problems.add(p.file.Errorf(p.file.HeaderLine, "no column fills the field %q; pass --column %s=COLUMN with one of %q", name, name, p.file.Columns))
		}
	}
	for i, name := range p.file.Columns {
		if name != "" && !slices.Contains(p.stepColumns, i) && p.fieldAt(i) == nil {
			p.Summary.Unused = append(p.Summary.Unused, name)
		}
	}
	return p.problems.err()
}

func (p *Plan) fieldAt(column int) *field {
	if i := slices.IndexFunc(p.fields, func(f field) bool { return f.column == column }); i >= 0 {
		return &p.fields[i]
	}
	return nil
}

func (p *Plan) isNumeric(column int) bool {
	f := p.fieldAt(column)
	return f != nil && f.numbers != nil
}

func (p *Plan) addField(f field, column string) (err error) {
	if f.column, err = p.file.Column(column); err != nil {
		return err
	}
	code, isMoney := p.options.Money[f.name]
	if isMoney {
		if f.money, err = p.currencyOf(f, strings.ToUpper(code)); err != nil {
			return fmt.Errorf("--money %s=%s: %w", f.name, code, err)
		}
	}
	if isNumber := f.allowsNumbers() && !f.allows("string"); isNumber || isMoney {
		f.numbers, err = p.file.Amounts(f.column, p.options.Decimal)
	}
	p.fields = append(p.fields, f)
	return err
}

// currencyOf prefers the exponent of the operation's unit, because some services depart from ISO 4217.
func (p *Plan) currencyOf(f field, code string) (words.Currency, error) {
	own := p.terms.unitOf(f.name)
	if own == "" && !slices.Contains(f.types, "integer") {
		return words.Currency{}, fmt.Errorf("the field %q is not an integer, so it may not be in minor units; omit --money", f.name)
	}
	for _, unit := range append([]events.Unit{own}, p.terms.Units...) {
		c, isMoney := p.options.Units.Currency(unit)
		if isMoney && c.Code == code {
			return c, nil
		}
		if isMoney && unit == own {
			return c, fmt.Errorf("the operation counts this field in %s; use an operation for %s", c.Code, code)
		}
	}
	iso, err := currency.ParseISO(code)
	if err != nil {
		return words.Currency{}, fmt.Errorf("%q is not a currency; use a code such as EUR", code)
	}
	exponent, _ := currency.Standard.Rounding(iso)
	return words.Currency{Code: code, Exponent: exponent}, nil
}

func (p *Plan) buildPayload(r table.Row) (events.Raw, error) {
	payload := map[string]any{}
	for _, f := range p.fields {
		value, err := p.readValue(f, r)
		if err != nil {
			return nil, err
		}
		if value != nil && !setMember(payload, f.path, value) {
			return nil, p.file.CellErrorf(r, f.column, "is part of a field that another column fills; remove one of the columns")
		}
	}
	raw, err := json.Marshal(payload)
	if err == nil {
		raw, err = events.Canonicalize(raw)
	}
	if err != nil {
		return nil, p.file.Errorf(r.Line, "%w", err)
	}
	return raw, nil
}

func setMember(object map[string]any, path []string, value any) bool {
	if len(path) == 1 {
		object[path[0]] = value
		return true
	}
	if object[path[0]] == nil {
		object[path[0]] = map[string]any{}
	}
	inner := asObject(object[path[0]])
	return inner != nil && setMember(inner, path[1:], value)
}

var booleans = map[string]bool{"true": true, "yes": true, "1": true, "wahr": true, "ja": true,
	"false": false, "no": false, "0": false, "falsch": false, "nein": false}

// readValue converts a cell to the field's type. It returns nil if the field is to be omitted.
func (p *Plan) readValue(f field, r table.Row) (any, error) {
	cell, err := p.file.Text(r, f.column)
	switch {
	case err != nil:
		return nil, err
	case f.money.Code != "":
		return p.readMoney(f, r)
	case r.JSON != nil && f.takesAsIs(r.JSON[f.column]):
		return jsontext.Value(r.JSON[f.column]), nil
	case cell == "":
		return nil, nil
	case f.numbers != nil:
		return p.readNumber(f, r)
	case f.allows("string"):
		return cell, nil
	}
	if b, isBoolean := booleans[strings.ToLower(cell)]; isBoolean && f.allows("boolean") {
		return b, nil
	}
	if !jsontext.Value(cell).IsValid() {
		return nil, p.file.CellErrorf(r, f.column, "is not of the type %s; write it as JSON", f.types[0])
	}
	return jsontext.Value(cell), nil
}

func (f *field) takesAsIs(v jsontext.Value) bool {
	switch v.Kind() {
	case 'n':
		return f.allows("null")
	case '"':
		return f.allows("string")
	case '0':
		return f.numbers == nil && f.allowsNumbers()
	}
	return len(v) > 0
}

const negativeAmount = "is negative, so it may be a credit note, which must not be paid; remove the row, and deduct a credit from an unpaid invoice"

func (p *Plan) readNumber(f field, r table.Row) (any, error) {
	number, err := f.numbers.Number(r)
	if strings.HasPrefix(number, "-") && p.terms.unitOf(f.name) != "" {
		return nil, p.file.CellErrorf(r, f.column, negativeAmount)
	}
	// 12.00 is an integer too, but whoever wrote it did not mean 12 cents.
	if strings.Contains(number, ".") && !f.allows("number") && p.terms.isCostField(f.name) {
		return nil, p.file.CellErrorf(r, f.column, "has decimal places, but the field is an integer; for money, pass --money %s=CURRENCY", f.name)
	}
	return jsontext.Value(number), err
}

func (p *Plan) readMoney(f field, r table.Row) (any, error) {
	if r.Cells[f.column] == "" && !p.terms.isCostField(f.name) {
		return nil, nil
	}
	n, err := f.numbers.Minor(r, f.money.Code, f.money.Exponent)
	if err != nil {
		return nil, err
	}
	if n < 0 {
		return nil, p.file.CellErrorf(r, f.column, negativeAmount)
	}
	for i, code := range r.Cells {
		if p.isCurrencyColumn(i) && table.IsOtherCurrency(code, f.money.Code) {
			return nil, p.file.CellErrorf(r, i, "differs from --money %s=%s; use one file for each currency", f.name, f.money.Code)
		}
	}
	if !f.allowsNumbers() {
		return strconv.FormatInt(n, 10), nil
	}
	return n, nil
}

var currencyColumn = regexp.MustCompile(`(?i)^((payment|invoice|amount)?[ _-]?currency[ _-]?(code)?|ccy|curr?\.?|w(ä|ae)hrung|devise|moneda|valuta)$`)

func (p *Plan) isCurrencyColumn(column int) bool {
	if p.options.Columns["currency"] == "" {
		return currencyColumn.MatchString(p.file.Columns[column])
	}
	f := p.fieldAt(column)
	return f != nil && f.name == "currency"
}
