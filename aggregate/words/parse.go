package words

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
)

// amountPattern matches a decimal number, with or without thousands separators.
var amountPattern = regexp.MustCompile(`^([0-9]+|[1-9][0-9]{0,2}(?:(?:,[0-9]{3})+|(?: [0-9]{3})+))(?:\.([0-9]+))?$`)

// Parse reads an amount from 0 to [events.MaxAmount] as [Units.Format] or [Units.Decimal] displays
// it. The currency's code or the unit's name is optional. Parse never rounds, and it refuses a comma
// that could be a decimal comma.
func (u Units) Parse(unit events.Unit, text string) (int64, error) {
	c, isMoney := u.Currency(unit)
	labels := []string{string(unit), singularize(string(unit))}
	if isMoney {
		labels = []string{c.Code}
	}
	isLabel := func(word string) bool {
		return slices.ContainsFunc(labels, func(l string) bool { return strings.EqualFold(l, word) })
	}
	fields := strings.Fields(text)
	if last := len(fields) - 1; last > 0 && isLabel(fields[last]) {
		fields = fields[:last]
	} else if last > 0 && isMoney && isLabel(fields[0]) {
		fields = fields[1:]
	}
	m := amountPattern.FindStringSubmatch(strings.Join(fields, " "))
	if m == nil || len(m[2]) > c.Exponent || c.Exponent >= 3 && m[2] == "" && strings.Count(m[1], ",") == 1 {
		return 0, fmt.Errorf("%q is not a valid amount; use a format such as %s", text, u.Decimal(unit, 125000))
	}
	whole := strings.NewReplacer(",", "", " ", "").Replace(m[1])
	n, err := strconv.ParseInt(whole+m[2]+strings.Repeat("0", c.Exponent-len(m[2])), 10, 64)
	if err != nil || n > events.MaxAmount {
		return 0, fmt.Errorf("%q is too large; the maximum is %s", text, u.Format(unit, events.MaxAmount))
	}
	return n, nil
}

var (
	moneyPattern   = regexp.MustCompile(`^([A-Z][A-Z0-9]{1,11})[= ](.+)$`)
	countPattern   = regexp.MustCompile(`^([0-9]+) ([a-z0-9_-]+)$`)
	integerPattern = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)
)

// ParseWithUnit reads an amount together with its unit. UNIT=N is a whole number of the stored unit,
// as in usd_cents=140000. The same amount can be written in its currency, as USD=1400.00 or as it is
// displayed, "USD 1,400.00". The caller checks the range of N.
func (u Units) ParseWithUnit(text string) (events.Unit, int64, error) {
	if m := moneyPattern.FindStringSubmatch(text); m != nil {
		unit, err := u.UnitOf(m[1])
		if err != nil {
			return "", 0, err
		}
		n, err := u.Parse(unit, m[2])
		return unit, n, err
	}
	name, number, _ := strings.Cut(text, "=")
	// "1 email" does not tell whether the unit is email or emails.
	if m := countPattern.FindStringSubmatch(text); m != nil && m[1] != "1" {
		name, number = m[2], m[1]
	} else if m != nil {
		return "", 0, fmt.Errorf("%q must have the form UNIT=1, with the exact name of the unit", text)
	}
	unit := events.Unit(name)
	if name == "" || number == "" {
		return "", 0, fmt.Errorf("%q must have the form UNIT=N or CURRENCY=AMOUNT, such as usd_cents=20000 or USD=200.00", text)
	}
	if !integerPattern.MatchString(number) {
		if c, isMoney := u.Currency(unit); isMoney && strings.Contains(number, ".") {
			if n, err := u.Parse(unit, number); err == nil {
				return "", 0, fmt.Errorf("%s: %q is not a valid integer; for %s, write %s=%s or %s=%d", unit, number, u.Format(unit, n), c.Code, number, unit, n)
			}
		}
		// Leading zeros are refused because 010 could mean 8 or 10.
		return "", 0, fmt.Errorf("%s: %q is not a valid integer; use only digits, without leading zeros, such as 20000", unit, number)
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return "", 0, fmt.Errorf("%s: %s is too large", unit, number)
	}
	return unit, n, nil
}

// Including returns u together with the inferred currencies of the units that are in use.
func (u Units) Including(used ...events.Unit) Units {
	all := Units{}
	maps.Copy(all, u)
	for _, unit := range used {
		if c, isMoney := u.Currency(unit); isMoney {
			all[unit] = c
		}
	}
	return all
}

// InferredUnit returns the name from which [Units.Currency] would infer a currency.
func InferredUnit(code string) events.Unit { return events.Unit(strings.ToLower(code) + "_cents") }

// UnitOf returns the unit that is displayed in a currency. It fails unless there is exactly one. A
// declared unit hides the inferred one, so a caller must first add the units that are in use with
// [Units.Including].
func (u Units) UnitOf(code string) (events.Unit, error) {
	found := slices.DeleteFunc(slices.Sorted(maps.Keys(u)), func(unit events.Unit) bool { return u[unit].Code != code })
	switch len(found) {
	case 0:
		unit := InferredUnit(code)
		if c, isMoney := u.Currency(unit); isMoney && c.Code == code {
			return unit, nil
		}
		return "", fmt.Errorf("no unit is displayed in the currency %s; write UNIT=N with the unit's name, in lower case", code)
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("both %s and %s are displayed in %s; write UNIT=N", found[0], found[1], code)
}
