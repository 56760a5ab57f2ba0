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

var decimal = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)

// whole reads a whole number in digits alone: 010 is no eight, and no ten.
func whole(text string, bits int) (int64, error) {
	if !decimal.MatchString(text) {
		return 0, fmt.Errorf("%q is no whole number in digits alone, such as 20000", text)
	}
	n, err := strconv.ParseInt(text, 10, bits)
	if err != nil {
		return 0, fmt.Errorf("%s is too large", text)
	}
	return n, nil
}

// decimals reads a whole number.
type decimals struct{}

// Decode implements [kong.Mapper].
func (decimals) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	if err := ctx.Scan.PopValueInto("number", &text); err != nil {
		return err
	}
	n, err := whole(text, target.Type().Bits())
	if err == nil {
		target.SetInt(n)
	}
	return err
}

// amounts reads UNIT=N, or several with commas between. Further flags add to them.
type amounts struct{}

// Decode implements [kong.Mapper].
func (amounts) Decode(ctx *kong.DecodeContext, target reflect.Value) error {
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
		if !named && before != "" && digits.MatchString(part) {
			return fmt.Errorf("%s: behind a comma the next unit begins: write the number in digits alone, such as %s", before+","+part, before+part)
		}
		if !named || unit == "" || number == "" {
			return fmt.Errorf("%q is no UNIT=N, such as usd_cents=20000", part)
		}
		n, err := whole(number, 64)
		if err != nil {
			return fmt.Errorf("%s: %w", unit, err)
		}
		target.Interface().(events.Amounts)[events.Unit(unit)] = n
		before = part
	}
	return nil
}
