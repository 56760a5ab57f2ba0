package words_test

import (
	"math"
	"testing"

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
		{"usd_cents", -123456789, "USD −1\u202f234\u202f567.89"},
		{"usd_cents", math.MinInt64, "USD −92\u202f233\u202f720\u202f368\u202f547\u202f758.08"},
		{"yen", 15000, "JPY 15\u202f000"},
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
	for _, text := range []string{"", "-1", "1,000", "1.000", "1e3", ".5", "99999999999999999", "99999999999999999999"} {
		if n, err := testUnits.Parse("usd_cents", text); err == nil {
			t.Errorf("%q parses as %d", text, n)
		}
	}
}
