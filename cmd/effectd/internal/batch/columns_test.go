package batch

import (
	"strings"
	"testing"
)

func TestStepOfSeveralColumns(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	by := func(columns string) option { return func(o *Options) { o.StepColumn = columns } }
	const head = "memo;invoice;amount\n"
	both := by("memo,invoice")
	for range 2 {
		f.submit(head+"Acme;1001;5\nTotal;1001;5\na/b;c;6\na;b/c;6\na%2Fb;c;6\n", "done:5", both)
	}
	f.wantRefusal("Lieferant;invoice;amount\nA;9;5\nB;9;6\n", `"COLUMN,invoice", where COLUMN tells them apart and is one of ["Lieferant"`, by("invoice"))
	f.wantRefusal(head+";1002;5\n", `column "memo" is empty`, both)
	f.wantRefusal(head+"Acme;1,001.00;5\n", `existing step "Acme/1001"`, both)
	f.wantRefusal(head+"Acme;1001;5\n", `existing step "Acme/1001"`, by("invoice,memo"))
	f.wantRefusal(head+"Acme;1001;5\n", `existing step "Acme/1001"`, inRun("other"))
	for _, columns := range []string{"id", "iban,invoice", "id,iban,memo,invoice"} {
		f.wantRefusal("id;iban;"+head+"X1;DE01;a/b;c;6\n", `existing step "a%2Fb/c"`, by(columns))
	}
	f.submit("No., ours;invoice;amount\n7;7;8\n", "done:1", by("No., ours"))
	f.wantRefusal(head+"Acme;7;8\n", `existing step "7"`, both, inRun("other"))
	f.wantPaidOnce(6)
}

func TestRowThatWasDoneEarlierIsNamed(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	text := head + strings.Join(invoices("INV", maxNamedDone), "") + "RENT;900\n"
	f.submit(text, "done:21")
	p, err := f.check(text + "NEW;1\n")
	f.must(err)
	if s := p.Summary; s.Done != 21 || s.DoneRows[0].Step != "RENT" {
		t.Errorf("summary = %+v, want 21 rows that are done, beginning with RENT", s)
	}
}
