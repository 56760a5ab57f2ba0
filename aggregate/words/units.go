package words

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/currency"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A Currency specifies how to display a cost unit as money. An amount n equals n / 10^Exponent in
// the currency.
type Currency struct {
	Code     string
	Exponent int
}

// Units maps cost units to their declared currencies. A nil map is valid.
type Units map[events.Unit]Currency

// Currency returns the currency in which a unit is displayed. For an undeclared unit, a currency is
// inferred only if the unit denotes the cents of an ISO 4217 currency with two decimal places, such
// as usd_cents.
func (u Units) Currency(unit events.Unit) (Currency, bool) {
	if c, declared := u[unit]; declared {
		return c, true
	}
	code, isCents := strings.CutSuffix(string(unit), "_cents")
	if !isCents {
		return Currency{}, false
	}
	iso, err := currency.ParseISO(code)
	// Exclude currency codes that start with X. They include precious metals and placeholder codes,
	// for which the library simply assumes two decimal places.
	if decimals, _ := currency.Standard.Rounding(iso); err != nil || decimals != 2 || code[0] == 'x' {
		return Currency{}, false
	}
	return Currency{iso.String(), 2}, true
}

// Format returns a human-readable amount, such as "USD 1,250.00" or "3 emails". If the unit does
// not have a currency (see [Units.Currency]), the number is shown as is.
func (u Units) Format(unit events.Unit, n int64) string {
	c, known := u.Currency(unit)
	if !known {
		if n == 1 {
			return "1 " + singularize(string(unit))
		}
		return Number(n) + " " + string(unit)
	}
	number, negative := strings.CutPrefix(u.Decimal(unit, n), "-")
	if negative {
		return c.Code + " −" + groupDigits(number)
	}
	return c.Code + " " + groupDigits(number)
}

// groupDigits inserts thousands separators into a decimal number without a sign.
func groupDigits(number string) string {
	whole, _, _ := strings.Cut(number, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		number = number[:i] + "," + number[i:]
	}
	return number
}

// Decimal returns a machine-readable form of the number that [Units.Format] displays, such as
// "-1250.00". The result is exact for every n.
func (u Units) Decimal(unit events.Unit, n int64) string {
	c, _ := u.Currency(unit)
	digits, negative := strings.CutPrefix(Number(n), "-")
	if c.Exponent > 0 {
		digits = strings.Repeat("0", max(0, c.Exponent+1-len(digits))) + digits
		digits = digits[:len(digits)-c.Exponent] + "." + digits[len(digits)-c.Exponent:]
	}
	if negative {
		return "-" + digits
	}
	return digits
}

// FormatAll formats amounts in the order of their units, as in "3 calls, USD 12.50". It returns ""
// if there are none.
func (u Units) FormatAll(a events.Amounts) string {
	parts := make([]string, 0, len(a))
	for _, unit := range slices.Sorted(maps.Keys(a)) {
		parts = append(parts, u.Format(unit, a[unit]))
	}
	return strings.Join(parts, ", ")
}

// FormatCost is like [Units.FormatAll], but omits the number of effects unless it is the only
// amount, and returns "nothing" if there are no amounts.
func (u Units) FormatCost(a events.Amounts) string {
	if len(a) > 1 {
		a = maps.Clone(a)
		delete(a, aggregate.UnitEffects)
	}
	return cmp.Or(u.FormatAll(a), "nothing")
}

// FormatChange formats a change of an amount, as in "USD 14.00 → USD 20.00". A misplaced decimal
// point is hard to see, so a change by a factor of ten or more also states the factor.
func (u Units) FormatChange(unit events.Unit, before, after int64) string {
	text := u.Format(unit, before) + " → " + u.Format(unit, after)
	low, high := min(before, after), max(before, after)
	if low <= 0 || high/low < 10 {
		return text
	}
	factor := groupDigits(Number(high / low))
	switch {
	case after > before && high%low == 0:
		return text + " (" + factor + " times as much)"
	case after > before:
		return text + " (more than " + factor + " times as much)"
	case high%low == 0:
		return text + " (1/" + factor + " as much)"
	}
	return text + " (less than 1/" + factor + " as much)"
}

// FormatLimit formats the amount, window and scope of a limit, as in "USD 50.00 per day" or
// "5 emails in any 24h for each resource".
func (u Units) FormatLimit(l events.TaskLimit) string {
	return u.Format(l.Unit, l.Max) + " " + LimitWindow(l)
}

// LimitWindow formats the window and scope of a limit, as in "per day".
func LimitWindow(l events.TaskLimit) string {
	text := "in any " + string(l.Window)
	if l.Window.IsCalendar() {
		text = "per " + string(l.Window)
	}
	if l.Per != "" {
		text += " for each " + string(l.Per)
	}
	return text
}

// regularPlural matches plural nouns whose singular is formed by dropping the final s, such as
// "emails" or "notes".
var regularPlural = regexp.MustCompile(`[aeiou][a-z]*([^aeiosu_]|[^hisxz_]e)s$`)

// singularize returns the singular form of a regular plural noun. Any other name is returned
// unchanged.
func singularize(name string) string {
	if regularPlural.MatchString(name) {
		return name[:len(name)-1]
	}
	return name
}
