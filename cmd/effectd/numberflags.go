package main

import (
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/alecthomas/kong"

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

// intMapper decodes an integer flag.
type intMapper struct{}

// Decode implements [kong.Mapper].
func (intMapper) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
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

// amountsMapper decodes a flag whose value is a comma-separated list of `UNIT=N` pairs. If the flag
// is repeated, the pairs from all occurrences are combined.
type amountsMapper struct{}

// Decode implements [kong.Mapper].
func (amountsMapper) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("UNIT=N", &text); err != nil {
		return err
	}
	if target.IsNil() {
		target.Set(reflect.ValueOf(events.Amounts{}))
	}
	before := ""
	for part := range strings.SplitSeq(text, ",") {
		unit, number, named := strings.Cut(part, "=")
		if !named && before != "" && digitsPattern.MatchString(part) {
			return fmt.Errorf("%s: commas are used to separate units, so write the number without them, as in %s", before+","+part, before+part)
		}
		if !named || unit == "" || number == "" {
			return fmt.Errorf("%q must have the form UNIT=N, such as usd_cents=20000", part)
		}
		n, err := parseInteger(number, 64)
		if err != nil {
			return fmt.Errorf("%s: %w", unit, err)
		}
		target.Interface().(events.Amounts)[events.Unit(unit)] = n
		before = part
	}
	return nil
}
