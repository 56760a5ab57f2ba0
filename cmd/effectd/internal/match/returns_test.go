package match

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/wire"
)

func TestUnrecordedFeeIsADifference(t *testing.T) {
	// A row is AMOUNT or AMOUNT@DAY. A row without an amount is another key's.
	for name, c := range map[string]struct {
		fates, rows, fee string
		otherwise        Class
		o                Options
	}{
		"not paid again yet":                 {fates: "returned", rows: "-90 85", fee: "5.00"},
		"paid again":                         {rows: "-90 85 -90", fee: "5.00"},
		"the fee has its own row":            {rows: "-90 90 -5 -90", fee: "5.00"},
		"the fee's row is the last":          {rows: "-90 90 -90 -5", fee: "5.00"},
		"its own row, and not paid again":    {fates: "returned", rows: "-90 90 -5", fee: "5.00"},
		"paid on an earlier one":             {rows: "85 -90", fee: "5.00"},
		"two fees":                           {fates: "returned returned paid", rows: "-90 85 -90 85 -90", fee: "10.00"},
		"newest first":                       {rows: "-90@19 85@18", fee: "5.00"},
		"newest first, on one day":           {rows: "@19 -90@18 85@18", fee: "5.00"},
		"newest first, not paid again yet":   {fates: "returned", rows: "85@18 -90@17", fee: "5.00"},
		"unsorted":                           {rows: "85@18 -90@19 -90@17", fee: "5.00"},
		"no fee":                             {rows: "-90 90 -90", otherwise: Agrees},
		"paid again twice":                   {rows: "-90 85 -90 -90"},
		"returned twice":                     {rows: "-90 85 -90 85"},
		"the return is not recorded":         {fates: "paid", rows: "-90 85", otherwise: Differs},
		"the repayment is unknown":           {fates: "returned unknown", rows: "-90 85 -90"},
		"the repayment is missing":           {rows: "-90 85"},
		"only a larger repayment":            {rows: "85 -900"},
		"only a smaller repayment":           {rows: "85 -9"},
		"only two repayments":                {rows: "85 -90 -90"},
		"a larger repayment":                 {rows: "-90 85 -150"},
		"a larger one after a whole return":  {rows: "-90 90 -170"},
		"a smaller one after a whole return": {rows: "-90 90 -9"},
		"a further payment":                  {rows: "-90 90 -90 -80"},
		"a debit besides the fee":            {rows: "-90 85 -90 -9"},
		"a repayment that the ledger lacks":  {fates: "returned", rows: "85 -90", otherwise: Differs},
		"one return is too large":            {fates: "returned returned paid", rows: "-90 95 -90 75 -90"},
		"newest first, without a repayment":  {rows: "85@18 -90@17"},
		"the same on one day":                {rows: "@19 85@18 -90@18"},
		"newest first, with two repayments":  {rows: "-90@19 -90@19 85@18"},
		"unsorted, on one day":               {rows: "@19 85@18 -90@18 @20"},
		"the period lacks a payment":         {rows: "85 -90", o: Options{Since: sent - 1}},
	} {
		var effects []wire.Effect
		for fate := range strings.FieldsSeq(cmp.Or(c.fates, "returned paid")) {
			effects = append(effects, newEffect(fate, "INV-1", 9000))
		}
		file := "Text,Amount\n"
		if strings.Contains(c.rows, "@") {
			file = "Text,Amount,Date\n"
		}
		for row := range strings.FieldsSeq(c.rows) {
			if strings.HasPrefix(row, "@") {
				file += "Rent,-1"
			} else {
				file += "INV-1,"
			}
			file += strings.Replace(row, "@", ",2026-03-", 1) + "\n"
		}
		c.o.Sign, c.o.Units = -1, words.Units{"eur_cents": {Code: "EUR", Exponent: 2}}
		r, err := compare(effects, file, c.o, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		f := r.Findings[slices.IndexFunc(r.Findings, func(f Finding) bool { return len(f.Entries) > 0 })]
		if c.fee == "" {
			if want := cmp.Or(c.otherwise, Ambiguous); f.Class != want || f.Fee != nil {
				t.Errorf("%s: finding = %s (%s), want %s without a fee", name, f.Class, f.Detail, want)
			}
			continue
		}
		if f.Class != Differs || f.Fee == nil || !strings.Contains(f.Detail, " "+c.fee+" that may be a fee") {
			t.Errorf("%s: finding = %s (%s), want a fee of %s", name, f.Class, f.Detail, c.fee)
		}
		if f.MayLackReturn() {
			t.Errorf("%s: another return is suggested, want none", name)
		}
	}
}

func TestRecordedFeeMustBeOnTheStatement(t *testing.T) {
	for name, c := range map[string]struct {
		fates, rows string
		want        Class
		detail      string
		o           Options
	}{
		"withheld":                    {"fee", "-90 85", Agrees, "returned according to both", Options{}},
		"its own row":                 {"fee", "-90 90 -5", Agrees, "returned according to both", Options{}},
		"withheld, and paid again":    {"fee paid", "-90 85 -90", Agrees, "returned and paid again", Options{}},
		"its own row, and paid again": {"fee paid", "-90 90 -5 -90", Agrees, "returned and paid again", Options{}},
		"both ways":                   {"fee fee paid", "-90 85 -90 90 -90 -5", Agrees, "returned and paid again", Options{}},
		"paid on an earlier one":      {"fee", "85", Agrees, "its payment is not on this statement", Options{}},
		"the same with its own row":   {"fee", "90 -5", Agrees, "its payment is not on this statement", Options{}},
		"returned after the period":   {"fee", "-90", Agrees, "after the period", Options{Until: sent + 1}},
		"no return":                   {"fee", "-90", Differs, "without a return", Options{}},
		"only the fee":                {"fee", "-5", Differs, "without a return", Options{}},
		"no fee":                      {"fee", "-90 90", Differs, "a fee of EUR 5.00, but the statement shows EUR 0.00", Options{}},
		"no fee, and paid again":      {"fee paid", "-90 90 -90", Differs, "shows EUR 0.00", Options{}},
		"a higher fee":                {"fee paid", "-90 83 -90", Differs, "shows EUR 7.00", Options{}},
		"a lower fee in its own row":  {"fee", "-90 90 -3", Differs, "shows EUR 3.00", Options{}},
		"the fee twice":               {"fee", "-90 85 -5", Differs, "", Options{}},
		"another payment":             {"fee", "-100 95", Differs, "another amount", Options{}},
		"another one without a fee":   {"returned paid", "-100 100 -90", Differs, "another amount", Options{}},
		"paid again without a record": {"fee", "-90 85 -90", Duplicated, "", Options{}},
		"paid twice, never returned":  {"fee paid", "-90 -90", Ambiguous, "", Options{}},
		"the repayment is missing":    {"fee paid", "-90 85", Ambiguous, "", Options{}},
		"a return awaits an operator": {"deferred", "-90", Differs, "has reported a return", Options{}},
	} {
		var effects []wire.Effect
		for fate := range strings.FieldsSeq(c.fates) {
			effects = append(effects, newEffect(fate, "INV-1", 9000))
		}
		file := "Text,Amount,Type\n"
		for amount := range strings.FieldsSeq(c.rows) {
			kind := cmp.Or(map[string]string{"-5": "Return fee", "-3": "Return fee"}[amount], "Transfer")
			file += "INV-1," + amount + "," + kind + "\n"
		}
		c.o.Sign, c.o.Units = -1, words.Units{"eur_cents": {Code: "EUR", Exponent: 2}}
		r, err := compare(effects, file, c.o, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		if f := r.Findings[0]; f.Class != c.want || !strings.Contains(f.Detail, c.detail) {
			t.Errorf("%s: finding = %s (%s), want %s (%s)", name, f.Class, f.Detail, c.want, c.detail)
		}
	}
}

func TestSecondSmallRepaymentIsNoFee(t *testing.T) {
	effects := []wire.Effect{newEffect("returned", "INV-1", 9000), newEffect("paid", "INV-1", 3000)}
	r, err := compare(effects, "Text,Amount\nINV-1,-90\nINV-1,90\nINV-1,-30\nINV-1,-30\n", Options{Sign: -1}, Layout{})
	if err != nil {
		t.Fatal(err)
	}
	if f := r.Findings[0]; f.Class != Ambiguous {
		t.Errorf("finding = %s (%s), want %s", f.Class, f.Detail, Ambiguous)
	}
}
