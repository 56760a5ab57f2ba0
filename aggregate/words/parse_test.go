package words_test

import (
	"math/big"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
)

var numberPattern = regexp.MustCompile(`[0-9.]`)

// An accepted amount has exactly the value of its digits, and every way of displaying it reads back
// as the same amount.
func FuzzParseAmount(f *testing.F) {
	for _, text := range []string{"1400", "USD 1,400.00", "1 400.5 usd", "1,400", "1,40", "0.001", "90071992547409.91", "-1", "1e3"} {
		f.Add(text, uint8(2))
		f.Add(text, uint8(3))
	}
	f.Fuzz(func(t *testing.T, text string, exponent uint8) {
		exponent %= 19
		units := words.Units{"money": {Code: "USD", Exponent: int(exponent)}}
		n, err := units.Parse("money", text)
		if err != nil {
			return
		}
		digits := strings.Join(numberPattern.FindAllString(text, -1), "")
		want, ok := new(big.Rat).SetString(digits)
		scale := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(exponent)), nil)
		if !ok || new(big.Rat).SetFrac(big.NewInt(n), scale).Cmp(want) != 0 || n > events.MaxAmount || strings.ContainsAny(text, "-−") {
			t.Fatalf("Parse(%q) = %d with exponent %d, want an error or the value %s", text, n, exponent, digits)
		}
		for _, shown := range []string{units.Format("money", n), "USD=" + units.Decimal("money", n)} {
			if unit, got, err := units.ParseWithUnit(shown); unit != "money" || got != n || err != nil {
				t.Errorf("ParseWithUnit(%q) = %s, %d, %v; want money, %d", shown, unit, got, err, n)
			}
		}
	})
}

// An accepted window is one that the log can store, and reading it again does not change it.
func FuzzParseWindow(f *testing.F) {
	for _, text := range []string{"month", "1s", "1.5d", "90d", "91d", "1h30m", "1.0005s", "-1h", "1w"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		w, err := words.ParseWindow(text)
		if err != nil {
			return
		}
		if _, rolls := w.Rolling(); !rolls && !w.IsCalendar() {
			t.Errorf("ParseWindow(%q) = %q, which is not a window", text, w)
		}
		if again, err := words.ParseWindow(string(w)); again != w || err != nil {
			t.Errorf("ParseWindow(%q) = %q, %v; want it unchanged", w, again, err)
		}
	})
}
