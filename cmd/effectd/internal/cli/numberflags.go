package cli

import (
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
)

var integerPattern = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)

// parseInteger parses a decimal integer. It rejects leading zeros, because 010 could mean 8 or 10.
func parseInteger(text string, bits int) (int64, error) {
	if !integerPattern.MatchString(text) {
		return 0, fmt.Errorf("%q is not a valid integer; use only digits, without leading zeros, such as 20000", text)
	}
	n, err := strconv.ParseInt(text, 10, bits)
	if err != nil {
		return 0, fmt.Errorf("%s is too large", text)
	}
	return n, nil
}

// IntMapper decodes an integer flag.
type IntMapper struct{}

// Decode implements [kong.Mapper].
func (IntMapper) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("number", &text); err != nil {
		return err
	}
	n, err := parseInteger(text, target.Type().Bits())
	if err == nil {
		target.SetInt(n)
	}
	return err
}

// An AmountsFlag holds the amounts of a repeatable flag, each in a form that
// [words.Units.ParseWithUnit] reads. They stay text until the ledger's currencies can be looked up.
type AmountsFlag []string

// Decode implements [kong.MapperValue]. The value is a comma-separated list.
func (f *AmountsFlag) Decode(ctx *kong.DecodeContext) error {
	var text string
	if err := ctx.Scan.PopValueInto("UNIT=N", &text); err != nil {
		return err
	}
	for _, part := range SplitAmounts(text) {
		if !isInCurrency(part) {
			if _, _, err := ParseAmount(nil, part); err != nil {
				return err
			}
		}
		*f = append(*f, part)
	}
	return nil
}

// Resolve returns the amounts in stored units, or nil if there are none. `name` is the flag's name.
func (f AmountsFlag) Resolve(e *Env, name string) (all events.Amounts, _ error) {
	for _, text := range f {
		units, err := e.UnitsToRead(text)
		if err != nil {
			return nil, err
		}
		unit, n, err := ParseAmount(units, text)
		if err != nil {
			return nil, clierr.Usage("--"+name+": "+Sanitize(err.Error()), "for example, --"+name+" USD=200.00 or --"+name+" usd_cents=20000")
		}
		if earlier, isRepeated := all[unit]; isRepeated && earlier != n {
			// A script may set a default that its caller overrides.
			e.Note("warning: --%s: the unit %s is given more than once; %s replaces %s, and is not added to it",
				name, Sanitize(string(unit)), Sanitize(e.Units().Format(unit, n)), Sanitize(e.Units().Format(unit, earlier)))
		}
		if all == nil {
			all = events.Amounts{}
		}
		all[unit] = n
	}
	return all, nil
}

// isInCurrency reports whether an amount starts with a currency's code. Units are in lower case.
func isInCurrency(text string) bool { return text != "" && text[0] >= 'A' && text[0] <= 'Z' }

// UnitsToRead returns the currencies that are needed to read an amount.
func (e *Env) UnitsToRead(text string) (words.Units, error) {
	if !isInCurrency(text) {
		return nil, nil
	}
	return e.loadUnitsInUse()
}

var restOfNumberPattern = regexp.MustCompile(`^[0-9][0-9.]*($|/| per | in any )`)

// SplitAmounts splits a list at its commas, except at those inside a number.
func SplitAmounts(text string) (parts []string) {
	for part := range strings.SplitSeq(text, ",") {
		if len(parts) > 0 && restOfNumberPattern.MatchString(part) {
			parts[len(parts)-1] += "," + part
		} else {
			parts = append(parts, strings.TrimSpace(part))
		}
	}
	return parts
}

// ParseAmount parses one amount of the form UNIT=N.
func ParseAmount(units words.Units, text string) (events.Unit, int64, error) {
	if !isInCurrency(text) && strings.Contains(text, ",") {
		return "", 0, fmt.Errorf("%s: commas are used to separate units, so write the number without them, as in %s", text, strings.ReplaceAll(text, ",", ""))
	}
	return units.ParseWithUnit(text)
}
