package words_test

import (
	"math"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

var testUnits = words.Units{"yen": {Code: "JPY"}, "fils": {Code: "KWD", Exponent: 3}, "eur_cents": {Code: "EUR", Exponent: 4}}

func TestFormatAmount(t *testing.T) {
	for _, c := range []struct {
		unit events.Unit
		n    int64
		want string
	}{
		{"usd_cents", 5, "USD 0.05"},
		{"usd_cents", -123456789, "USD −1,234,567.89"},
		{"usd_cents", math.MinInt64, "USD −92,233,720,368,547,758.08"},
		{"yen", 15000, "JPY 15,000"},
		{"fils", 1500, "KWD 1.500"},
		{"eur_cents", 15000, "EUR 1.5000"},
		{"jpy_cents", 15000, "15000 jpy_cents"},
		{"kwd_cents", 15000, "15000 kwd_cents"},
		{"api_cents", 15000, "15000 api_cents"},
		{"xau_cents", 15000, "15000 xau_cents"},
		{"_cents", 15000, "15000 _cents"},
		{"usd", 15000, "15000 usd"},
		{"emails", 2, "2 emails"},
		{"emails", 1, "1 email"},
		{"notes", 1, "1 note"},
		{"sms", 1, "1 sms"},
		{"status", 1, "1 status"},
		{"queries", 1, "1 queries"},
	} {
		if got := testUnits.Format(c.unit, c.n); got != c.want {
			t.Errorf("Format(%s, %d) = %q, want %q", c.unit, c.n, got, c.want)
		}
	}
}

func TestParseAmount(t *testing.T) {
	for _, unit := range []events.Unit{"usd_cents", "yen", "fils", "emails"} {
		for _, n := range []int64{0, 1, 99, 1000, events.MaxAmount} {
			if got, err := testUnits.Parse(unit, testUnits.Decimal(unit, n)); got != n || err != nil {
				t.Errorf("%d %s parses as %d, %v", n, unit, got, err)
			}
		}
	}
	if n, err := testUnits.Parse("usd_cents", " 12.5 "); n != 1250 || err != nil {
		t.Errorf("12.5 parses as %d, %v", n, err)
	}
	for _, text := range []string{"", "-1", "1,00", "0,500", "1.000,00", "1,000 000", "EUR 5.00", "5 usd_cents", "USD", "1.000", "1e3", ".5", "99999999999999999", "99999999999999999999"} {
		if n, err := testUnits.Parse("usd_cents", text); err == nil {
			t.Errorf("%q parses as %d", text, n)
		}
	}
}

func TestDisplayedAmountCanBeTypedBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		unit := events.Unit(rapid.OneOf(rapid.SampledFrom([]string{"usd_cents", "jpy_cents", "emails", "000"}), rapid.StringMatching(`[a-z0-9_-]{1,8}`)).Draw(t, "unit"))
		units := words.Units{}
		if rapid.Bool().Draw(t, "declared") {
			units[unit] = words.Currency{Code: rapid.StringMatching(`[A-Z][A-Z0-9]{1,4}`).Draw(t, "code"), Exponent: rapid.IntRange(0, 18).Draw(t, "exponent")}
		}
		n := rapid.Int64Range(0, events.MaxAmount).Draw(t, "n")
		shown := units.Format(unit, n)
		c, isMoney := units.Currency(unit)
		for _, text := range []string{shown, units.Decimal(unit, n), strings.TrimPrefix(shown, c.Code)} {
			if got, err := units.Parse(unit, text); got != n || err != nil {
				t.Fatalf("Parse(%s, %q) = %d, %v, want %d", unit, text, got, err, n)
			}
		}
		gotUnit, got, err := units.ParseWithUnit(shown)
		if (isMoney || n != 1 || err == nil) && (gotUnit != unit || got != n || err != nil) {
			t.Fatalf("ParseWithUnit(%q) = %s, %d, %v, want %s, %d", shown, gotUnit, got, err, unit, n)
		}
	})
}

func TestAmbiguousAmountIsRefused(t *testing.T) {
	units := words.Units{"fils": {Code: "KWD", Exponent: 3}, "a": {Code: "EUR", Exponent: 2}, "b": {Code: "EUR", Exponent: 6}}
	for text, want := range map[string]string{
		"KWD=1,500": "not a valid amount", "EUR=1.00": "both a and b", "JPY=5": "no unit", "USD=1,50": "not a valid amount",
		"usd_cents=14.00": "USD=14.00 or usd_cents=1400", "usd_cents=010": "leading zeros", "1 email": "UNIT=1", "1400": "UNIT=N",
	} {
		if unit, n, err := units.ParseWithUnit(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseWithUnit(%q) = %s, %d, %v, want an error with %q", text, unit, n, err, want)
		}
	}
}

func TestChangeStatesALargeFactor(t *testing.T) {
	for _, c := range []struct {
		before, after int64
		want          string
	}{
		{140000, 14000000, "USD 1,400.00 → USD 140,000.00 (100 times as much)"},
		{140000, 1400, "USD 1,400.00 → USD 14.00 (1/100 as much)"},
		{200, 2100, "USD 2.00 → USD 21.00 (more than 10 times as much)"},
		{200, 1999, "USD 2.00 → USD 19.99"},
		{0, 5000, "USD 0.00 → USD 50.00"},
	} {
		if got := testUnits.FormatChange("usd_cents", c.before, c.after); got != c.want {
			t.Errorf("FormatChange(%d, %d) = %q, want %q", c.before, c.after, got, c.want)
		}
	}
}

func TestWindowIsStoredInAFormThatTheLedgerReads(t *testing.T) {
	for text, want := range map[string]events.Window{"month": "month", "24h": "24h", "1d12h": "1d12h", "1.5d": "36h", "12h2d": "2d12h", "91d": "", "1M": "", "": ""} {
		if got, err := words.ParseWindow(text); got != want || (err == nil) != (want != "") {
			t.Errorf("ParseWindow(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}
