package match

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestPaymentUnderAnotherSpellingIsNamed(t *testing.T) {
	first := newEffect("paid", "Acme GmbH/INV-1", 1250)
	earlier, numbered := first, newEffect("paid", "Acme/INV-1", 1250)
	earlier.SentAt, numbered.CausalID = sent-2, "4711"
	for name, c := range map[string]struct {
		a, b wire.Effect
		o    Options
		want int
	}{
		"paid":           {first, newEffect("paid", "Acme/INV-1", 1250), Options{}, 1},
		"unknown":        {first, newEffect("unknown", "Acme/INV-1", 1250), Options{}, 1},
		"only the key":   {first, numbered, Options{}, 1},
		"earlier period": {earlier, numbered, Options{Since: sent - 1}, 1},
		"both earlier":   {first, numbered, Options{Since: sent + 1}, 0},
		"recovered":      {first, newEffect("undone", "Acme/INV-1", 1250), Options{}, 0},
		"declined":       {first, newEffect("declined", "Acme/INV-1", 1250), Options{}, 0},
		"other amount":   {first, newEffect("paid", "Acme/INV-1", 1251), Options{}, 0},
		"other invoice":  {first, newEffect("paid", "Acme/INV-2", 1250), Options{}, 0},
		"other supplier": {first, newEffect("paid", "Apex GmbH/INV-1", 1250), Options{}, 0},
	} {
		r, err := compare([]wire.Effect{c.a, c.b}, "Text,Amount\nAcme/INV-1,-12.50\n", c.o, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Summarize().SuspectedDuplicates; got != c.want {
			t.Errorf("%s: suspected duplicates = %d, want %d", name, got, c.want)
		}
		if got := string(r.FindingsCSV()); strings.Contains(got, "may be the same payment") != (c.want > 0) {
			t.Errorf("%s: findings = %s, want %d suspected duplicates", name, got, c.want)
		}
	}
}
