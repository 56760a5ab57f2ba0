package home_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/home"
)

func TestUnitsConfig(t *testing.T) {
	t.Parallel()
	c, err := home.ParseConfig("effectd.yaml", []byte("units: {yen: {currency: JPY, exponent: 0}, dollars: {currency: USD}}"))
	if err != nil {
		t.Fatal(err)
	}
	if u := c.DisplayUnits(); u.Format("yen", 150) != "JPY 150" || u.Format("dollars", 150) != "150 dollars" {
		t.Errorf("the units are %v", u)
	}
	for text, want := range map[string]string{
		"units: {yen: {currency: jpy, exponent: 0}}":   "units.yen.currency",
		"units: {yen: {exponent: 0}}":                  "units.yen.currency",
		"units: {yen: {currency: JPY, exponent: -1}}":  "exponent",
		"units: {yen: {currency: JPY, exponent: 19}}":  "units.yen.exponent",
		"units: {yen: {currency: JPY, exponent: 1.5}}": "plain digits",
		"units: {yen: {currency: JPY, decimals: 0}}":   "decimals",
		"units: {Yen: {currency: JPY, exponent: 0}}":   "not a valid unit",
		"units: {yen: JPY}":                            "expected a mapping",
	} {
		if _, err := home.ParseConfig("effectd.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
