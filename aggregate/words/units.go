package words

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/text/currency"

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

// Format returns a human-readable amount, such as "USD 1 250.00" or "3 emails". If the unit does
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
	whole, _, _ := strings.Cut(number, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		number = number[:i] + "\u202f" + number[i:]
	}
	if negative {
		number = "−" + number
	}
	return c.Code + " " + number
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

var decimalPattern = regexp.MustCompile(`^([0-9]+)(?:\.([0-9]+))?$`)

// Parse is the inverse of [Units.Decimal] for amounts from 0 to [events.MaxAmount]. It never
// rounds, and it refuses thousands separators because their meaning depends on the locale.
func (u Units) Parse(unit events.Unit, text string) (int64, error) {
	c, _ := u.Currency(unit)
	m := decimalPattern.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil || len(m[2]) > c.Exponent {
		return 0, fmt.Errorf("%q is not a valid amount; use a format such as %s, without thousands separators", text, u.Decimal(unit, 125000))
	}
	n, err := strconv.ParseInt(m[1]+m[2]+strings.Repeat("0", c.Exponent-len(m[2])), 10, 64)
	if err != nil || n > events.MaxAmount {
		return 0, fmt.Errorf("%q is too large; the maximum is %s", text, u.Decimal(unit, events.MaxAmount))
	}
	return n, nil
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
