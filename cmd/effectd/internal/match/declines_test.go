package match

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// attempts returns the attempts of one step, each of which replaces the previous one. The last is sent on 17 March,
// and the others a week earlier.
func attempts(fates string) (all []wire.Effect) {
	for i, fate := range strings.Fields(fates) {
		x := newEffect(fate, "INV-1", 1250)
		x.EffectID, x.IdempotencyKey = x.EffectID+events.EffectID(rune('a'+i)), events.IdempotencyKey("ek_"+string(rune('a'+i)))
		if i > 0 {
			all[i-1].ReplacedBy, all[i-1].SentAt = x.EffectID, sent.Add(-7*24*time.Hour)
		}
		all = append(all, x)
	}
	return all
}

// datedRows expands rows such as "Declined@03-10", "Booked@2024-02-03" and "Booked@03-17=12.50".
func datedRows(rows string) string {
	file := "Text,Status,Date,Amount\n"
	for row := range strings.FieldsSeq(rows) {
		if !strings.Contains(row, "=") {
			row += "=-12.50"
		}
		file += "INV-1," + strings.NewReplacer("@0", ",2026-0", "@", ",", "=", ",").Replace(row) + "\n"
	}
	return file
}

func TestDeclinedPaymentThatIsPaidAgain(t *testing.T) {
	for _, c := range []struct{ fates, rows, want string }{
		{"returned paid", "Declined@03-10 Booked@03-17", "agrees"},
		{"returned paid", "Booked@03-17 Declined@03-10", "agrees"},
		{"returned paid", "Declined@03-17 Booked@03-17", "agrees"},
		{"returned paid", "Declined@2024-02-03 Declined@03-10 Booked@03-17", "agrees"},
		{"declined paid", "Declined@03-17 Booked@03-17", "agrees"},
		{"returned returned paid", "Declined@03-10 Declined@03-11 Booked@03-17", "agrees"},
		{"declined returned paid", "Declined@03-10 Declined@03-11 Booked@03-17", "agrees"},
		{"returned returned paid", "Declined@03-10 Booked@03-11 Booked@03-12=12.50 Booked@03-17", "agrees"},

		{"returned paid", "Booked@03-17", "ambiguous"},
		{"returned paid", "Declined@03-10", "ambiguous"},
		{"returned paid", "Booked@03-10 Declined@03-17", "ambiguous"},
		{"returned paid", "Booked@03-17 Declined@03-17", "ambiguous"},
		{"returned paid", "Declined@03-10 Booked@03-11", "ambiguous"},
		{"returned paid", "Declined@03-01 Booked@03-17", "ambiguous"},
		{"returned paid", "Declined@2024-02-03 Booked@03-17", "ambiguous"},
		{"returned paid", "Declined@03-10=-99.00 Booked@03-17", "ambiguous"},
		{"returned paid", "Rejected@03-17=12.50 Booked@03-17", "ambiguous"},
		{"returned paid", "Declined@03-10 Booked@03-17=-12.00", "ambiguous"},
		{"returned paid", "Declined@03-10 Booked@03-17 Booked@03-17", "ambiguous"},
		{"returned paid", "Declined@03-10 Booked@03-17 Declined@03-18", "ambiguous"},
		{"returned paid", "Declined@03-10 Booked@03-17 Booked@03-18=12.50", "ambiguous"},
		{"returned paid", "Declined@03-10 Booked@03-17 Returned@03-18=12.50", "ambiguous"},
		{"returned paid", "Pending@03-10 Booked@03-17", "ambiguous"},
		{"paid paid", "Declined@03-10 Booked@03-17", "ambiguous"},
		{"unknown paid", "Declined@03-10 Booked@03-17", "ambiguous"},
		{"declined returned paid", "Declined@03-10 Booked@03-17", "ambiguous"},
		{"returned unknown", "Declined@03-10 Booked@03-17", "ambiguous"},
		{"declined unknown", "Declined@03-10 Booked@03-17", "ambiguous"}, // a bank can present the first attempt again
	} {
		for _, where := range [][]string{nil, {"Status=Booked"}} {
			if where != nil && !strings.Contains(c.rows, "Booked") {
				continue
			}
			got := describeLast(attempts(c.fates), datedRows(c.rows), Options{Sign: -1}, Layout{Where: where, Now: sent.Time()})
			if !strings.HasPrefix(got, c.want) {
				t.Errorf("%+v with --where %v: finding = %q, want %s", c, where, got, c.want)
			}
		}
	}
}

func TestAttemptsThatWereAllDeclinedAgree(t *testing.T) {
	for rows, want := range map[string]string{"Declined@03-10 Declined@03-17": "agrees", "Declined@03-10": "ambiguous"} {
		if got := describeLast(attempts("returned returned"), datedRows(rows), Options{Sign: -1}, Layout{}); !strings.HasPrefix(got, want) {
			t.Errorf("%s: finding = %q, want %s", rows, got, want)
		}
	}
}

func TestUnknownRepaymentNamesARemedyWithoutKeys(t *testing.T) {
	got := describeLast(attempts("declined unknown"), datedRows("Declined@03-17 Booked@03-17"), Options{}, Layout{})
	if want := "settle the effect unknown:INV-1b"; !strings.Contains(got, want) {
		t.Errorf("finding = %q, want %q in it", got, want)
	}
}
