package match

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// describeLast returns the class and the detail of the finding of the last effect, or the error.
func describeLast(effects []wire.Effect, file string, o Options, l Layout) string {
	r, err := compare(effects, file, o, l)
	if err != nil {
		return err.Error()
	}
	for _, f := range r.Findings {
		for _, e := range f.Entries {
			if e.ID == effects[len(effects)-1].EffectID {
				return fmt.Sprintf("%s: %s", f.Class, f.Detail)
			}
		}
	}
	return "no finding"
}

var twoPaidAndUnknown = []wire.Effect{newEffect("paid", "INV-1", 1250), newEffect("paid", "INV-2", 1250), newEffect("unknown", "INV-3", 1250)}

func TestRowMustBeLikeThoseThatAgree(t *testing.T) {
	// The cells are those of the two charged effects, where - omits the row, and then those of the unknown one.
	for _, c := range []struct{ columns, cells, where, want string }{
		{"Suunta", "meno|meno.|tulo", "", `ambiguous: the row's Suunta is "tulo"`},
		{"Suunta", "meno|MENO|Meno", "", "resolvable"},
		{"Code", "1|1|2", "", "ambiguous"},
		{"Reason", "||AC04", "", "ambiguous"},
		{"Direction", "OUT|OUT|IN", "", "ambiguous: the row's Direction"},
		{"Status", "Booked|Booked|Pending", "", "ambiguous: the row's Status"},
		{"Direction", "-|-|IN", "", "the row is incoming"},
		{"Type", "-|-|Credit", "", "the row is incoming"},
		{"Direction", "OUT|IN|IN", "", "ambiguous"},
		{"Direction", "IN|IN|IN", "", "resolvable"},
		{"Direction;Type", "IN;Return|IN;Return|IN;Transfer", "", "the row is incoming"},
		{"Validated", "1|1|0", "", "ambiguous"},
		{"Amount indicator", "1|1|2", "", "ambiguous"},
		{"Fee;Päivä;日付", "0.10;17.3.;2026年3月17日|0.10;17.3.;2026年3月17日|;18.3.;2026年3月18日", "", "resolvable"},
		{"Balance", "1.00|2.00|", "", "ambiguous"},
		{"Direction", "IN|IN|IN", "Direction=in", "resolvable"},
		{"Direction", "OUT|OUT|IN", "Direction=IN", "unlike most payments"},
		{"Durum", "Tamam|Bekliyor|Bekliyor", "", `differs: the row's Durum is "Bekliyor"`},
		{"Info", "ok|Pending|Pending", "", "ambiguous"},
		{"Country;Card", "IN;credit|IN;credit|IN;credit", "", "resolvable"},
		{"Fee;Valuta;Rest", "0;17.03.2026;1.00|0;17.03.2026;1.00|1;18.03.2026;2", "", "resolvable"},
		{"Payee", "Acme|Beta|Gamma", "", "resolvable"},
		{"Payee", "Acme|Acme|Beta", "", "ambiguous"},
		{"Payee", "Acme|Acme|Beta", "Payee=Beta", "resolvable"},
		{"Payee", "Acme|Acme|Beta", "Payee=Beta Payee=Acme", "resolvable"},
		{"Payee;Suunta", "Acme;meno|Acme;meno|Beta;tulo", "Payee=Beta", "ambiguous: the row's Suunta"},
		{"Status", "Fatto|Fatto|Fatto", "Status=Fatto", "resolvable"},
		{"Status", "Paid|Paid|Pending", "Status=Pending", "differs"},
		{"Status", "Paid|Paid|Pending|Paid", "Status=Paid", "resolvable"},
		{"Status", "Paid|Paid|Paid|Reversed", "Status=Paid", "may be the return"},
		{"Direction", "OUT|OUT|OUT|IN", "Direction=OUT", "may be the return"},
		{"Direction", "OUT|OUT|IN", "Direction=OUT", "still_unknown: line"},
	} {
		csv, jsonl := "Text;Amount;"+c.columns+"\n", ""
		for i, cells := range strings.Split(c.cells, "|") {
			if cells == "-" {
				continue
			}
			object := map[string]string{"Text": fmt.Sprint("INV-", min(i+1, 3)), "Amount": "12.50"}
			for j, name := range strings.Split(c.columns, ";") {
				object[name] = strings.Split(cells, ";")[j]
			}
			csv, jsonl = csv+object["Text"]+";12.50;"+cells+"\n", jsonl+string(events.CanonicalOf(object))+"\n"
		}
		for _, file := range []string{csv, jsonl} {
			if got := describeLast(twoPaidAndUnknown, file, Options{}, Layout{Where: strings.Fields(c.where)}); !strings.Contains(got, c.want) {
				t.Errorf("%swith --where %q: finding = %q, want %q", file, c.where, got, c.want)
			}
		}
	}
}

func TestRowAmongMixedRowsThatAgree(t *testing.T) {
	// Each letter is the cell of one row. The last row is that of the unknown effect.
	for _, c := range []struct{ column, cells, where, want string }{
		{"Vaihe", "xxxxxxxxxxyy", "", `ambiguous: the row's Vaihe is "y"`},
		{"Vaihe", "yyxxxxxxxxxxy", "", "ambiguous"},
		{"Vaihe", "xxxyy", "", "ambiguous"},
		{"Vaihe", "xxyyz", "", "ambiguous"},
		{"Vaihe", "xxyy ", "", "ambiguous"},
		{"Status description", "xxyyz", "", "ambiguous"},
		{"Vaihe", "xxyyz", "Vaihe=z", "resolvable"},
		{"Vaihe", "xxxxxxxxxxyx", "", "resolvable"},
		{"Vaihe", "xxxyyy", "", "resolvable"},
		{"Kuka", "vvwwxxyyz", "", "resolvable"},
		{"Payee", "xxyyz", "", "resolvable"},
		{"Verwendungszweck", "xxxyy", "", "resolvable"},
		{"Balance", "1234  ", "", "resolvable"},
	} {
		var effects []wire.Effect
		file := "Text,Amount," + c.column + "\n"
		for i, cell := range c.cells {
			fate := "paid"
			if i == len(c.cells)-1 {
				fate = "unknown"
			}
			effects = append(effects, newEffect(fate, fmt.Sprint("INV-", i), 1250))
			file += fmt.Sprintf("INV-%d,-12.50,%c\n", i, cell)
		}
		if got := describeLast(effects, file, Options{}, Layout{Where: strings.Fields(c.where)}); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: finding = %q, want %q", c, got, c.want)
		}
	}
}

func TestOtherRowsAndFlagsDecideARow(t *testing.T) {
	for _, c := range []struct {
		file, want string
		o          Options
		l          Layout
	}{
		{file: "Direction\nINV-1,12.50,IN\nINV-2,12.50,IN\nINV-3,12.50,IN\n" + strings.Repeat("Rent,9.00,OUT\n", 3), want: "ambiguous"},
		{file: "Umsatzart\nINV-3,12.50,Gutschrift\nFee,-1.00,Entgelt\n", want: "resolvable", o: Options{Sign: 1}},
		{file: "Direction\nINV-1,-12.50,OUT\nINV-3,12.50,IN\n", want: "ambiguous", o: Options{Sign: 1}},
		{file: "Direction\nINV-3,12.50,IN\nRent,9.00,OUT\nFee,-1.00,OUT\n", want: "ambiguous", o: Options{Sign: 1}},
		{file: "Status\nINV-1,-12.50,Paid\nINV-2,-12.50,Paid\nINV-3,-12.50,Sent\n", want: "resolvable", l: Layout{PaidStatuses: []string{"Sent"}}},
		{file: "Credit\nINV-3,-12.50,\nRent,9.00,\n", want: "ambiguous", l: Layout{CreditColumn: "Credit"}},
	} {
		if got := describeLast(twoPaidAndUnknown, "Text,Amount,"+c.file, c.o, c.l); !strings.HasPrefix(got, c.want) {
			t.Errorf("%q: finding = %q, want %q", c.file, got, c.want)
		}
	}
}

func TestExcludedRowIsNotListedAsMissing(t *testing.T) {
	for _, row := range []string{"INV-3,-12.50,Pending\n", "INV-3,12.50,Booked\n"} {
		r, err := compare(twoPaidAndUnknown, "Text,Amount,Status\n"+row, Options{}, Layout{Where: []string{"Status=Paid"}})
		if err != nil {
			t.Fatal(err)
		}
		if got := string(r.UnknownCSV()); strings.Contains(got, "INV-3") {
			t.Errorf("%q: unknown effects = %s, want none", row, got)
		}
	}
}

func TestLinesBelowTheRows(t *testing.T) {
	for end, want := range map[string]string{
		"Closing balance,900.00\n": "resolvable", "Closing balance,900.00": "resolvable", "Closing balance,,900.00\n": "resolvable",
		"\nLoppusumma,900.00\nKiitos": "resolvable", "Errors excepted.": "resolvable", "We, the bank, are insured, by law, in full.\n": "resolvable",
		"Total,,-12.50\n": "resolvable", "2026-03-31,Closing balance,900.00 CR\n": "resolvable",
		"2026-03-18,IN": "cut off", "2026-0": "cut off", "2026-03-18,IN\n": "line 3", "Returned: INV-3\n": "line 3", "a,b,c,INV-3\n": "line 3",
		"Note\n2026-03-18,Rent,-9.00\n": "line 3", "2026-03-18,Rent,much\n": "line 3",
	} {
		if got := describeLast(twoPaidAndUnknown, "Date,Text,Amount\n2026-03-17,INV-3,-12.50\n"+end, Options{}, Layout{DateColumn: "Date"}); !strings.Contains(got, want) {
			t.Errorf("%q: result = %q, want %q", end, got, want)
		}
	}
}

func TestReturnOnAnotherStatement(t *testing.T) {
	returned := newEffect("undone", "INV-1", 1250)
	returned.Corrections = []wire.Correction{{At: sent + 10}}
	repaid := newEffect("paid", "INV-1", 1250)
	repaid.SentAt = sent + 20
	const debit, credit = "INV-1,-12.50\n", "INV-1,12.50\n"
	for _, c := range []struct {
		effects    int
		o          Options
		rows, want string
	}{
		{1, Options{Sign: -1}, credit, "agrees"}, {1, Options{}, "Return " + credit, "agrees"}, {1, Options{Since: sent + 5}, credit, "agrees"},
		{1, Options{Sign: -1}, credit + credit, "differs"}, {1, Options{Sign: -1}, "INV-1,10.00\n", "differs"},
		{1, Options{Sign: -1, Since: sent}, credit, "differs"}, {1, Options{Since: sent + 5}, debit, "differs"},
		{1, Options{Until: sent + 5}, debit, "agrees"}, {1, Options{Until: sent + 15}, debit, "differs"},
		{2, Options{Since: sent + 5}, credit + debit, "agrees"}, {2, Options{}, debit + credit, "ambiguous"},
		{2, Options{Since: sent + 5}, credit, "ambiguous"},
	} {
		if got := describeLast([]wire.Effect{returned, repaid}[:c.effects], "Text,Amount\n"+c.rows, c.o, Layout{}); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: finding = %q, want %q", c, got, c.want)
		}
	}
}

func TestKeyOfSeveralValues(t *testing.T) {
	invoice := func(supplier, number string) wire.Effect {
		x := newEffect("unknown", table.JoinKey([]string{supplier, number}), 1250)
		x.Result = events.CanonicalOf(map[string]string{"supplier": supplier, "invoice": number})
		return x
	}
	effects := []wire.Effect{invoice("Beta", "7"), invoice("Acme A", "S/7"), invoice("7", "Acme A/S"), invoice("Acme A/S", "7")}
	for _, by := range []By{ByStep, ByBusinessKey, "field:supplier,invoice"} {
		for row, want := range map[string]string{"ACME A/S;7": "resolvable", "To Acme A/S, Oslo;7": "resolvable",
			";7;12.50\nAcme A/S;7": "ambiguous: line 2", "Acm;7": "still_unknown: line 2",
			"Beta;7": "still_unknown", "Acme A;S/7": "still_unknown", "7;Acme A/S": "still_unknown", ";7": "still_unknown"} {
			o := Options{By: by, KeyTemplate: "invoice/${payload.supplier}/${payload.invoice}"}
			got := describeLast(effects, "Name, place;Text;Amount\n"+row+";-12.50\n", o, Layout{KeyColumn: "Name, place,Text"})
			if !strings.HasPrefix(got, want) {
				t.Errorf("%s by %s: finding = %q, want %q", row, by, got, want)
			}
		}
	}
	if got := describeLast(effects, "Text;Amount\n7;-12.50\n", Options{By: "field:invoice"}, Layout{}); !strings.HasPrefix(got, "ambiguous") {
		t.Errorf("by the invoice alone: finding = %q, want ambiguous", got)
	}
}

func TestRowWithPartOfTheKeyIsNotListedAsMissing(t *testing.T) {
	effects := []wire.Effect{newEffect("paid", "Acme/INV-1", 1250), newEffect("unknown", "Weber KG/INV-1", 1250)}
	for row, want := range map[string]bool{
		"INV-1,-12.50,Booked": true, "INV-1,-12.50,Pending": true,
		"INV-1,-12.50,Failed": false, "INV-1,12.50,Booked": false, "INV-1,-9.00,Booked": false, "INV-2,-12.50,Booked": false,
	} {
		for _, where := range [][]string{nil, {"Status=Paid"}} {
			r, err := compare(effects, "Payee,Text,Amount,Status\nAcme,INV-1,-12.50,Paid\nWEBER K.G.,"+row+"\n",
				Options{By: ByStep}, Layout{KeyColumn: "Payee,Text", Where: where})
			if err != nil {
				t.Fatal(err)
			}
			isNamed, isOmitted := strings.Contains(string(r.FindingsCSV()), "line 3"), !strings.Contains(string(r.UnknownCSV()), "Weber")
			if isNamed != want || isOmitted != want {
				t.Errorf("%s with --where %q: row named = %v, effect omitted = %v, want both %v", row, where, isNamed, isOmitted, want)
			}
		}
	}
}
