package match

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/wire"
)

func TestRowFromYearsAgoResolvesNothing(t *testing.T) {
	// YYYY is 2019, and then the year of the send, in which the row resolves the effect if its date is readable.
	for cells, isReadable := range map[string]bool{
		"Buchung=YYYY0317": true, "Rentedatum=YYYY0317": true, "Bokföringsdag=YYYY0317": true, "X=YYYY0317": true, "X=YYYY 03 17": true,
		"X=17. 3. YYYY": true, "取引日=YYYY年3月17日": true, "거래일시=YYYY. 3. 17.": true, "X=17MARYYYY": true, "X=Mar 17 YYYY": true,
		"X=YYYY0317090100": true, "Date;Date=YYYY-03-17;YYYY-03-17": true, "Finished on;Created on=;YYYY-03-17 10:00:00": true,
		"Export;Buchung=2026-03-18;17.03.YYYY": true, "Date;Valuta=2026-03-17;17.03.YYYY": true, "Order date=YYYY-03-17": true,
		"Details=Booked on 17.03.YYYY": true, "X=17 févr. YYYY": false, "X=17 de marzo de YYYY": false, "X=Tue, 17 Mar YYYY": false,
		"Päivä=17.3.": false, "Fecha operación=1703YYYY": false, "Posting Dt=43541": false, "X=19-03-17": false,
	} {
		if got := classOfRow("unknown", strings.ReplaceAll(cells, "YYYY", "2019"), Options{}, Layout{}); got != "differs" && got != "ambiguous" {
			t.Errorf("%s in 2019: class = %s, want differs or ambiguous", cells, got)
		}
		if got := classOfRow("unknown", strings.ReplaceAll(cells, "YYYY", "2026"), Options{}, Layout{}); (got == "resolvable") != isReadable {
			t.Errorf("%s in 2026: class = %s, want resolvable = %v", cells, got, isReadable)
		}
	}
}

func TestOldRowDiffersForEveryKeyAndEffect(t *testing.T) {
	for _, c := range []struct {
		fate, cells, want string
		by                By
	}{
		{"unknown", "Date=2019-03-17", "differs", ByKey}, {"paid", "Date=2019-03-17", "differs", ByKey}, {"paid", "Date=2026-02-17", "differs", ByStep},
		{"unknown", "ts=1552813200", "differs", ByStep}, {"unknown", "ts=1552813200000", "differs", ByStep}, {"unknown", "ts=1773738001000", "resolvable", ByStep},
		{"unknown", "Date=03/04/2019", "differs", ByKey}, {"paid", "Date=17 févr. 2019", "differs", ByStep},
		{"paid", "Date=2026-03-13", "agrees", ByStep}, {"unknown", "Date=17 mars 2026", "resolvable", ByKey},
		{"unknown", "Date;Mandatsdatum;Invoice date=2026-03-17;2019-01-01;2019-01-01", "resolvable", ByStep},
		{"unknown", "Transaction ID;Time=1552813200;09:00:01", "resolvable", ByStep},
	} {
		if got := classOfRow(c.fate, c.cells, Options{By: c.by}, Layout{}); got != c.want {
			t.Errorf("%+v: class = %s, want %s", c, got, c.want)
		}
	}
}

func TestDatesOfRealLayoutsAreFound(t *testing.T) {
	text, err := os.ReadFile("testdata/layouts.txt")
	if err != nil {
		t.Fatal(err)
	}
	shortYear := regexp.MustCompile(`(03\.|17/)26`)
	for paragraph := range strings.SplitSeq(string(text), "\n\n") {
		x := export(parsePairs(paragraph, "\n", ": "))
		if x["name"] == "" || x["refusal"] != "" {
			continue
		}
		flags := parsePairs(x["flags"], ";", "=")
		l := Layout{KeyColumn: flags["key"], AmountColumn: flags["amount"], CreditColumn: flags["credit"], Now: sent.Time(),
			Currency: words.Currency{Code: cmp.Or(flags["unit"], "EUR"), Exponent: 2}}
		if flags["unit"] == "eur_cents" {
			l.Currency = words.Currency{Code: "EUR"}
		}
		old := shortYear.ReplaceAllString(strings.ReplaceAll(x.row("INV-9", paymentRow), "2026", "2019"), "${1}19")
		// Banks list the pending rows first, and often without a date.
		file := x["head"] + "\n" + x.row("Rent", pendingRow) + old + x["foot"]
		if got := describeLast([]wire.Effect{newEffect("unknown", "INV-9", 1250)}, file, Options{}, l); !strings.Contains(got, "dated before") {
			t.Errorf("%s: finding = %q, want a row that is dated before the effect", x["name"], got)
		}
	}
}
