package match

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestReturnLessAFeeIsADifference(t *testing.T) {
	for name, c := range map[string]struct {
		fates, rows string
		isFee       bool
	}{
		"not paid again yet":         {"returned", "-90 85", true},
		"paid again":                 {"returned paid", "-90 85 -90", true},
		"the fee has its own row":    {"returned paid", "-90 90 -5 -90", true},
		"paid on an earlier one":     {"returned paid", "85 -90", true},
		"no fee":                     {"returned paid", "-90 90 -90", false},
		"paid again twice":           {"returned paid", "-90 85 -90 -90", false},
		"returned twice":             {"returned paid", "-90 85 -90 85", false},
		"the return is not recorded": {"paid", "-90 85", false},
		"the repayment is unknown":   {"returned unknown", "-90 85 -90", false},
	} {
		var effects []wire.Effect
		for fate := range strings.FieldsSeq(c.fates) {
			effects = append(effects, newEffect(fate, "INV-1", 9000))
		}
		file := "Text,Amount\n"
		for amount := range strings.FieldsSeq(c.rows) {
			file += "INV-1," + amount + ".00\n"
		}
		r, err := compare(effects, file, Options{Sign: -1}, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		f := r.Findings[0]
		if isFee := f.Class == Differs && strings.Contains(f.Detail, "may be a fee"); isFee != c.isFee {
			t.Errorf("%s: finding = %s (%s), want a fee = %v", name, f.Class, f.Detail, c.isFee)
		}
		if c.isFee && f.MayLackReturn() {
			t.Errorf("%s: another return is suggested, want none", name)
		}
	}
}
