package match

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var sent = events.InstantOf(time.Date(2026, 3, 17, 9, 0, 0, 0, time.UTC))

// newEffect returns a payment of an invoice that has met the given fate.
func newEffect(fate, invoice string, cents int64) wire.Effect {
	cost := events.Amounts{"eur_cents": cents}
	x := wire.Effect{EffectID: events.EffectID(fate + ":" + invoice), CausalID: events.CausalID(invoice), BusinessKey: "invoice/" + strings.ToLower(invoice),
		IdempotencyKey: "ek_0a", MaxCost: cost, CreatedAt: sent, SentAt: sent, UpdatedAt: sent, State: wire.StateUnknown, Advice: wire.AdviceCheckFirst,
		Reservation: make([]events.ReservationLine, 1)}
	settle := func(o events.Outcome, charged events.Amounts) {
		x.State, x.Outcome, x.Charged = wire.StateSettled, o, charged
	}
	switch fate {
	case "unknown":
	case "retry":
		x.CausalID, x.RetryNumber = x.CausalID+"#2", 2
	case "dollars":
		x.MaxCost = events.Amounts{"usd_cents": cents}
	case "sending":
		x.State = wire.StateDispatched
	case "refused":
		x.State, x.Reservation = wire.StateRefused, nil
	case "paid":
		settle(events.OutcomeSucceeded, cost)
		x.ProviderRef = "ch_1"
	case "keyless":
		settle(events.OutcomeSucceeded, cost)
		x.BusinessKey = ""
	case "accepted":
		settle(events.OutcomeSucceeded, cost)
		x.Means = events.MeansAccepted
	case "bounced":
		settle(events.OutcomeSucceeded, nil)
		x.Completion = &wire.Completion{Outcome: events.OutcomeFailed}
	case "undone":
		settle(events.OutcomeSucceeded, nil)
		x.Undone = true
	case "returned":
		settle(events.OutcomeSucceeded, nil)
		x.Undone, x.Cost, x.Corrections = true, cost, []wire.Correction{{Cost: events.Amounts{"eur_cents": 0}, ReleaseKey: true, At: sent}}
	case "fee": // the service has reported the return, and kept EUR 5
		kept := events.Amounts{"eur_cents": 500}
		settle(events.OutcomeSucceeded, kept)
		x.Undone, x.Cost, x.Returned = true, cost, &wire.Return{Cost: kept, At: sent + 10}
	case "deferred":
		x.Deferred = []events.EvidenceDeferred{{Outcome: events.OutcomeReturned}}
	case "failed":
		settle(events.OutcomeFailed, cost)
	case "declined":
		settle(events.OutcomeFailed, nil)
	case "none":
		settle(events.OutcomeNoEffect, nil)
	case "contradicted":
		settle(events.OutcomeNoEffect, cost)
	default:
		panic(fate)
	}
	return x
}

// compare fills in the options and the layout of a bank's statement in euros.
func compare(effects []wire.Effect, statement string, o Options, l Layout) (*Result, error) {
	o.By, o.Unit, o.KeyTemplate = cmp.Or(o.By, ByBusinessKey), "eur_cents", cmp.Or(o.KeyTemplate, "invoice/${payload.invoice}")
	l.KeyColumn, l.AmountColumn, l.By = cmp.Or(l.KeyColumn, "Text"), cmp.Or(l.AmountColumn, "Amount"), o.By
	l.Currency = cmp.Or(l.Currency, words.Currency{Code: "EUR", Exponent: 2})
	f, err := table.Read("statement.csv", strings.NewReader(statement), table.Encoding{}, l.KeyColumn, l.AmountColumn)
	if err != nil {
		return nil, err
	}
	s, err := ReadStatement(f, l)
	if err != nil {
		return nil, err
	}
	o.KeyColumns = s.KeyColumns
	books, err := ReadBooks(context.Background(), fixedLedger(effects), &o, sent+1)
	if err != nil {
		return nil, err
	}
	return Compare(books.Entries, s, o)
}

func TestClasses(t *testing.T) {
	const (
		bank, debit, credit = "Text,Amount\n", "INV-1,-12.50\n", "INV-1,12.50\n"
		stripe              = "id,Created date (UTC),Amount,Amount Refunded,Currency,Captured,Description,Fee,Status\nch_1,2026-03-17 09:00:01,"
		balance             = "balance_transaction_id,created_utc,available_on_utc,currency,gross,fee,net,reporting_category,description\ntxn_1,2026-03-17 09:00:01,2026-03-19 00:00:00,eur,"
		paypal              = "\ufeff" + `"Date","Time","TimeZone","Name","Type","Status","Currency","Gross","Fee","Net","Transaction ID","Invoice Number","Balance Impact"` +
			"\r\n" + `"03/17/2026","02:00:01","PDT","Acme, Inc",`
	)
	ofStripe := Layout{KeyColumn: "Description", DateColumn: "Created date (UTC)"}
	ofBalance := Layout{KeyColumn: "description", AmountColumn: "gross"}
	ofPayPal := Layout{KeyColumn: "Invoice Number", AmountColumn: "Gross", DateColumn: "Date"}
	for name, c := range map[string]struct {
		fates, file, want string
		o                 Options
		l                 Layout
	}{
		"retried":                  {fates: "none retry", file: bank + debit, want: "resolvable", o: Options{By: ByStep}},
		"retried with one key":     {fates: "none retry", file: bank + "ref-EK_0A,-12.50\n", want: "resolvable", o: Options{By: ByKey}},
		"after a decline":          {fates: "declined refused unknown", file: bank + debit, want: "resolvable"},
		"contradicted attempt":     {fates: "contradicted retry", file: bank + debit, want: "ambiguous"},
		"whole business key":       {fates: "unknown", file: bank + "invoice/INV-1,-12.50\n", want: "resolvable"},
		"accepted job":             {fates: "accepted", file: bank + debit, want: "agrees"},
		"bounced job":              {fates: "bounced", file: bank + debit + credit, want: "agrees"},
		"bounced job, repaid":      {fates: "bounced unknown", file: bank + debit, want: "ambiguous"},
		"failed but paid":          {fates: "failed", file: bank + debit, want: "differs"},
		"being sent":               {fates: "sending", file: bank + debit, want: "differs"},
		"rival being sent":         {fates: "unknown sending", file: bank + debit, want: "ambiguous"},
		"corrected without return": {fates: "undone", file: bank + debit, want: "differs"},
		"older than the key":       {fates: "keyless unknown", file: bank + debit, want: "ambiguous only_in_ledger"},
		"other currency":           {fates: "dollars", file: bank + debit, want: "differs"},
		"other currency, no row":   {fates: "dollars", file: bank},
		"rival outside the period": {fates: "paid unknown", file: bank + debit, want: "ambiguous", o: Options{Since: sent + 1}},
		"sent after the period":    {fates: "unknown", file: bank + debit, want: "differs", o: Options{Until: sent}},
		"not expected":             {fates: "paid unknown", file: bank, o: Options{Until: sent}},
		"last month":               {fates: "unknown", file: "Day," + bank + "17.02.2026," + debit, want: "differs", l: Layout{DateColumn: "Day"}},
		"next month's return":      {fates: "unknown", file: bank + credit + "Rent,-900.00\n", want: "ambiguous only_in_statement"},
		"stated sign":              {fates: "unknown", file: bank + credit, want: "differs", o: Options{Sign: -1}},
		"unsigned return":          {fates: "unknown", file: bank + "Return " + credit, want: "differs"},
		"refund as the action":     {fates: "unknown", file: bank + "Refund " + debit, want: "resolvable", o: Options{Operation: "refund"}},
		"sign in a column":         {fates: "undone", file: "S/H," + bank + "S," + credit + "H," + credit, want: "agrees"},
		"return in another column": {fates: "unknown", file: "Text,Amount,Credit\nINV-1,12.50,\nINV-1,,12.50\n", want: "differs"},
		"sign before type":         {fates: "unknown", file: "Type," + bank + "D," + credit + "W,Rent,-9.00\n", want: "differs only_in_statement", o: Options{Sign: -1}},
		"own status":               {fates: "unknown", file: "Status," + bank + "Fatto," + debit, want: "resolvable", l: Layout{PaidStatuses: []string{"fatto"}}},
		"failed row of a retry":    {fates: "none retry", file: "Status," + bank + "failed," + debit + "paid," + debit, want: "resolvable"},
		"unexplained failed row":   {fates: "unknown", file: "Status," + bank + "failed," + debit + "paid," + debit, want: "differs"},

		"Stripe":            {fates: "unknown", file: stripe + "12.50,0.00,eur,true,INV-1,0.44,Paid\n", want: "resolvable", l: ofStripe},
		"Stripe by ID":      {fates: "paid", file: stripe + "12.50,0.00,eur,true,,0.44,Paid\n", want: "agrees", o: Options{By: ByProviderRef}, l: Layout{KeyColumn: "id"}},
		"Stripe failed":     {fates: "unknown", file: stripe + "12.50,0.00,eur,false,INV-1,0.00,Failed\n", want: "differs", l: ofStripe},
		"Stripe declined":   {fates: "declined", file: stripe + "12.50,0.00,eur,false,INV-1,0.00,Failed\n", want: "agrees", l: ofStripe},
		"Stripe uncaptured": {fates: "unknown", file: stripe + "12.50,0.00,eur,false,INV-1,0.00,Paid\n", want: "differs", l: ofStripe},
		"Stripe refunded":   {fates: "paid", file: stripe + "12.50,2.00,eur,true,INV-1,0.44,Paid\n", want: "differs", l: ofStripe},
		"Stripe corrected":  {fates: "undone", file: stripe + "12.50,12.50,eur,true,INV-1,0.44,Refunded\n", want: "agrees", l: ofStripe},
		"Stripe in dollars": {fates: "unknown", file: stripe + "12.50,0.00,usd,true,INV-1,0.44,Paid\n", want: "differs", l: ofStripe},
		"balance":           {fates: "unknown", file: balance + "12.50,0.44,12.06,charge,INV-1\n", want: "resolvable", l: ofBalance},
		"balance refund":    {fates: "unknown", file: balance + "-12.50,0.00,-12.50,refund,INV-1\n", want: "differs", l: ofBalance},
		"PayPal":            {fates: "unknown", file: paypal + `"General Payment","Completed","EUR","-12,50","0,00","-12,50","5KB","INV-1","Debit"`, want: "resolvable", l: ofPayPal},
		"PayPal pending":    {fates: "unknown", file: paypal + `"General Payment","Pending","EUR","-12.50","0.00","-12.50","5KB","INV-1","Debit"`, want: "differs", l: ofPayPal},
		"PayPal memo":       {fates: "unknown", file: paypal + `"General Authorization","Completed","EUR","-12.50","0.00","-12.50","5KB","INV-1","Memo"`, want: "differs", l: ofPayPal},
	} {
		var effects []wire.Effect
		for fate := range strings.FieldsSeq(c.fates) {
			effects = append(effects, newEffect(fate, "INV-1", 1250))
		}
		r, err := compare(effects, c.file, c.o, c.l)
		if err != nil {
			t.Errorf("%s: error = %v, want none", name, err)
		} else if got := join(r.Findings, func(f Finding) string { return string(f.Class) }); got != c.want {
			t.Errorf("%s: classes = %q, want %q\n%s", name, got, c.want, r.FindingsCSV())
		}
	}
}

func TestKeyIsFoundOnlyAsAWhole(t *testing.T) {
	ix := &index{by: ByStep, groups: map[string]*group{}}
	for _, key := range []string{"inv-1", "inv-2", "inv-2 b", "12", "0042"} {
		ix.add(key, &group{entries: []*Entry{{Key: key}}})
	}
	for text, want := range map[string]string{
		"Paid INV-1.": "inv-1", "EREF+INV-1 SVWZ+Müller": "inv-1", "/EREF/inv-1/REMI/": "inv-1", "(INV-1) INV-1": "inv-1", "Nr.0042": "0042",
		"INV-1,INV-2": "inv-1 inv-2", "for INV-2  B": "inv-2 b", "12": "12", "on 12 March": "", "42": "", "INV-0042": "", "0042,50": "",
		"INV-10": "", "INV-1A": "", "INV-1-2": "", "INV-1/2": "", "INV-1.5": "", "X-INV-1": "", "ÄINV-1": "", "INV-1_b": "", "": "",
	} {
		if got := join(ix.find(text), func(g *group) string { return g.entries[0].Key }); got != want {
			t.Errorf("keys in %q = %q, want %q", text, got, want)
		}
	}
}

func TestPlantedDifferencesAreFound(t *testing.T) {
	type plant struct {
		class Class
		fates string
		rows  []int64 // multiples of the amount
	}
	plants := []plant{
		{Agrees, "paid", []int64{1}}, {Agrees, "none paid", []int64{1}}, {Agrees, "undone", []int64{1, -1}}, {Agrees, "undone paid", []int64{1, -1, 1}},
		{Resolvable, "unknown", []int64{1}}, {StillUnknown, "unknown", nil}, {OnlyInLedger, "paid", nil}, {OnlyInStatement, "", []int64{1}},
		{Differs, "paid", []int64{2}}, {Differs, "unknown", []int64{2}}, {Differs, "paid", []int64{1, -1}}, {Differs, "unknown", []int64{1, -1}},
		{Differs, "unknown", []int64{-1}}, {Differs, "none", []int64{1}}, {Differs, "refused", []int64{1}},
		{Duplicated, "paid", []int64{1, 1}}, {Duplicated, "unknown", []int64{1, 1}},
		{Ambiguous, "paid unknown", []int64{1}}, {Ambiguous, "undone unknown", []int64{1}}, {Ambiguous, "unknown unknown", []int64{1, 1}},
	}
	rapid.Check(t, func(t *rapid.T) {
		sign := rapid.SampledFrom([]int64{-1, 1}).Draw(t, "sign")
		var effects []wire.Effect
		var lines []string
		want := map[string]Class{}
		for i, p := range rapid.SliceOfN(rapid.SampledFrom(plants), 12, 120).Draw(t, "plants") {
			invoice, cents := fmt.Sprint("inv-", i), rapid.Int64Range(1, 1e7).Draw(t, "cents")
			want[invoice] = p.class
			for fate := range strings.FieldsSeq(p.fates) {
				effects = append(effects, newEffect(fate, invoice, cents))
			}
			for _, n := range p.rows {
				lines = append(lines, "SEPA "+invoice+","+words.Units(nil).Decimal("eur_cents", sign*n*cents)+"\n")
			}
		}
		r, err := compare(effects, "Text,Amount\n"+strings.Join(rapid.Permutation(lines).Draw(t, "order"), ""), Options{Sign: sign}, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		got, rows := map[string]Class{}, 0
		for _, f := range r.Findings {
			got[strings.TrimPrefix(r.Describe(f).Key, "SEPA ")] = f.Class
			rows += len(f.Rows)
		}
		if !maps.Equal(got, want) || len(r.Findings) != len(want) || rows != len(lines) {
			t.Fatalf("%d findings with %d rows = %v, want %d rows and %v", len(r.Findings), rows, got, len(lines), want)
		}
	})
}

// No row of these files pays INV-1, although the beginning of one appears to.
func TestCutOffFileResolvesNothingWrongly(t *testing.T) {
	effects := []wire.Effect{newEffect("unknown", "INV-1", 1200), newEffect("unknown", "INV-2", 1200)}
	for _, file := range []string{"Amount,Text\n12.00,INV-10\n", "Text,Amount\nINV-1,120.00\n", "Text,Amount\nINV-1,12.05\n",
		"Amount,Text\n12.00,\"INV-10\"\n", "Text,Amount,Status\nINV-1,12.00,Failed\n", "Text,Amount,Currency\nINV-1,12.00,USD\n",
		"Text,Amount,Type\nINV-1,12.00,Refund\n", "Amount,Text\n12.00,INV-1 INV-2\n", `{"Amount":12.00,"Text":"INV-10"}` + "\n"} {
		for end := range len(file) + 1 {
			if r, err := compare(effects, file[:end], Options{}, Layout{}); err == nil && r.Summarize().Counts[Resolvable] > 0 {
				t.Errorf("%q resolves an effect, want none", file[:end])
			}
		}
	}
}

func TestUnreadableCellRefusesTheFile(t *testing.T) {
	for _, row := range []string{"INV-1;1,234;2026-03-17", "4.2E+15;1.00;2026-03-17", "INV-1;1.00;03/04/2026", "INV-1;1.00;soon", "INV-1;Acme;2026-03-17"} {
		if _, err := compare(nil, "Text;Amount;Day\n"+row+"\n", Options{}, Layout{DateColumn: "Day"}); err == nil || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%s: error = %v, want one for line 2", row, err)
		}
	}
}

func TestFilesKeepTextAndCanBeReadBack(t *testing.T) {
	x := newEffect("unknown", "=Müller", 1250)
	x.Position, _ = events.ParsePosition("12.10")
	r, err := compare([]wire.Effect{x}, "Text,Amount\n@SUM(A1),1.00\n", Options{By: ByStep}, Layout{})
	if err != nil {
		t.Fatal(err)
	}
	for want, got := range map[string][]byte{`,"'@SUM(A1)",`: r.FindingsCSV(), `,"'=Müller","'=Müller",`: r.UnknownCSV()} {
		if !strings.Contains(string(got), want) || !strings.HasPrefix(string(got), "\ufeff") {
			t.Errorf("file = %q, want a byte-order mark and %s", got, want)
		}
	}
	path := filepath.Join(t.TempDir(), "unknown.csv")
	os.WriteFile(path, r.UnknownCSV(), 0o600)
	want := []ListedReview{{Review{x.EffectID, x.Position, sent}, 2}}
	if _, got, err := ReadReviews(path, table.Encoding{}); err != nil || !slices.Equal(got, want) {
		t.Errorf("reviews = %v, %v, want %v", got, err, want)
	}
}

// A pagedLedger lists unknown and charged payments, and reports some more that have been collected.
type pagedLedger struct {
	Ledger
	listed, collected int
}

func (l pagedLedger) Report(context.Context, wire.ReportRequest) (wire.Report, error) {
	return wire.Report{Items: []wire.ReportRow{{Spending: wire.Spending{Unit: "effects", Count: int64(l.listed + l.collected)}}}}, nil
}

func (l pagedLedger) List(_ context.Context, r wire.ListRequest) (page wire.List[wire.Effect], _ error) {
	var next int
	for fmt.Sscan(r.Cursor, &next); next < l.listed && len(page.Items) < int(r.Limit); next++ {
		page.Items = append(page.Items, newEffect([]string{"unknown", "paid"}[next%2], fmt.Sprint("INV-", next), 1250))
	}
	if next < l.listed {
		page.Cursor = fmt.Sprint(next)
	}
	return page, nil
}

func TestCollectedEffectsAreCounted(t *testing.T) {
	for want := range 2 {
		b, err := ReadBooks(t.Context(), pagedLedger{listed: 1200, collected: want}, &Options{By: ByStep}, sent+1)
		if err != nil {
			t.Fatal(err)
		}
		if len(b.Entries) != 1200 || b.Unlisted != int64(want) {
			t.Errorf("%d entries and %d unlisted, want 1200 and %d", len(b.Entries), b.Unlisted, want)
		}
	}
}

// BenchmarkMatch measures everything but the node's replies, and fails if 100,000 rows take more than
// 12 times as long as 10,000. Both sizes process the same number of rows, so that noise affects them alike.
//
// The last result for 100,000 rows was 4.2 s and 202 MiB, or 9.5 times as long.
func BenchmarkMatch(b *testing.B) {
	var small, large time.Duration
	for b.Loop() {
		for range 10 {
			small += timeMatch(b, 10_000) / 10
		}
		large += timeMatch(b, 100_000)
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	ratio := float64(large) / float64(small)
	b.ReportMetric(float64(m.Sys>>20), "peak-MiB")
	b.ReportMetric(large.Seconds()/float64(b.N), "s/100000-rows")
	b.ReportMetric(ratio, "ratio")
	if ratio > 12 {
		b.Errorf("100,000 rows take %.1f times as long as 10,000, want at most 12", ratio)
	}
}

func timeMatch(b *testing.B, n int) time.Duration {
	var text strings.Builder
	text.WriteString("Date;Text;Amount;Currency;Direction;Balance\n")
	for i := range n {
		fmt.Fprintf(&text, "17.03.2026;SEPA transfer to Acme Supplies Ltd EREF+INV-%d thank you;12,50;EUR;OUT;%[1]d,00\n", i)
	}
	runtime.GC()
	start, o := time.Now(), Options{By: ByStep, Unit: "eur_cents"}
	f, _ := table.Read("statement.csv", strings.NewReader(text.String()), table.Encoding{}, "Text")
	s, _ := ReadStatement(f, Layout{KeyColumn: "Text", AmountColumn: "Amount", By: ByStep, Currency: words.Currency{Code: "EUR", Exponent: 2}})
	books, _ := ReadBooks(b.Context(), pagedLedger{listed: n}, &o, sent+1)
	r, _ := Compare(books.Entries, s, o)
	r.FindingsCSV()
	if got := r.Summarize().Counts[Resolvable]; got != n/2 {
		b.Fatalf("%d are resolvable, want %d", got, n/2)
	}
	return time.Since(start)
}

func TestCallIsMatchedByItsKey(t *testing.T) {
	for step, want := range map[events.CausalID]string{"inv": "inv", "inv#2": "inv", "inv#2#": "inv#2", "inv#2##3": "inv#2"} {
		x := wire.Effect{Operation: "refund", RunID: wire.CallerRun("refund"), CausalID: step, State: wire.StateUnknown}
		if got := NewEntry(&x, &Options{By: ByStep}).Key; got != want {
			t.Errorf("key of step %s = %q, want %q", step, got, want)
		}
	}
}
