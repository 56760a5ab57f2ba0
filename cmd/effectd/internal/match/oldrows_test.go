package match

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestOldRowIsDescribedByItsDate(t *testing.T) {
	const old = "Booked@2024-02-03 "
	for _, c := range []struct {
		fates, rows, where string
		want               Class
		isListed           bool // by --write-unknown
	}{
		{fates: "paid", rows: old + "Booked@03-17", want: Differs},
		{fates: "paid", rows: old + old, want: Differs},
		{fates: "paid", rows: old + "Booked@03-17 Booked@03-18", want: Duplicated},
		{fates: "none", rows: old, want: Differs},
		{fates: "undone", rows: old + "Booked@2024-02-05=12.50", want: Differs},
		{fates: "undone paid", rows: old + "Booked@2024-02-05=12.50 " + old, want: Differs},
		{fates: "unknown", rows: old + "Booked@03-17", want: Differs},
		{fates: "unknown", rows: old, want: Differs, isListed: true},
		{fates: "unknown", rows: "Declined@2024-02-03", want: Differs, isListed: true},
		{fates: "unknown", rows: "Pending@2024-02-03", want: Differs, isListed: true},
		{fates: "paid unknown", rows: old, want: Differs, isListed: true},
		{fates: "unknown", rows: old + "Pending@03-17", where: "Status=Booked", want: Differs},
	} {
		r, err := compare(attempts(c.fates), datedRows(c.rows), Options{Sign: -1}, Layout{Where: strings.Fields(c.where)})
		if err != nil {
			t.Fatal(err)
		}
		f := r.Findings[0]
		if f.Class != c.want || !strings.Contains(f.Detail, `line 2 is dated before the effect ("2024-02-03")`) || f.MayLackReturn() {
			t.Errorf("%+v: finding = %s (%s), want %s with the date, and no advice to record a return", c, f.Class, f.Detail, c.want)
		}
		list := string(r.UnknownCSV())
		if got := strings.Contains(list, "unknown:INV-1"); got != c.isListed || strings.Contains(list, "paid:") {
			t.Errorf("%+v: unknown effects = %q, want listed = %v", c, list, c.isListed)
		}
	}
}

func TestRowOfAnEarlierAttemptIsNotOld(t *testing.T) {
	effects := attempts("none paid")
	effects[0].SentAt = sent.Add(-2 * maxBookingDelay)
	if got := describeLast(effects, datedRows("Booked@02-05 Booked@03-17"), Options{}, Layout{}); !strings.HasPrefix(got, "duplicated") {
		t.Errorf("finding = %q, want duplicated", got)
	}
}

func TestOldRowDoesNotListAnEffectThatMayBePaid(t *testing.T) {
	for name, c := range map[string]struct {
		file string
		o    Options
	}{
		"a few days early":   {file: "Text,Amount,Date\nINV-1,-12.50,2026-03-13\n"},
		"a second date fits": {file: "Text,Amount,Date,Completed\nINV-1,-12.50,2024-02-03,2026-03-17\n"},
		"outside the period": {file: "Text,Amount,Date\nINV-1,-12.50,2024-02-03\n", o: Options{Until: sent}},
	} {
		r, err := compare(attempts("unknown"), c.file, c.o, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		if list := string(r.UnknownCSV()); strings.Contains(list, "INV-1") {
			t.Errorf("%s: unknown effects = %q, want none", name, list)
		}
	}
	x := newEffect("unknown", "Acme/INV-1", 1250)
	r, err := compare([]wire.Effect{x}, "Payee,Text,Amount,Date\nAcme,INV-1,-12.50,2024-02-03\nAcm,INV-1,-12.50,2026-03-17\n",
		Options{By: ByStep}, Layout{KeyColumn: "Payee,Text"})
	if err != nil {
		t.Fatal(err)
	}
	if list := string(r.UnknownCSV()); strings.Contains(list, "INV-1") {
		t.Errorf("with a part of the key in a new row: unknown effects = %q, want none", list)
	}
}

func TestOldRowWarnsOfAnEffectThatCanBeSent(t *testing.T) {
	effects := attempts("none")
	effects[0].Advice = wire.AdviceRetry
	got := describeLast(effects, datedRows("Booked@2024-02-03"), Options{}, Layout{})
	if !strings.Contains(got, "effectd revoke none:INV-1a") || strings.Contains(got, "correct") {
		t.Errorf("finding = %q, want the advice to revoke the effect, and none to correct it", got)
	}
}
