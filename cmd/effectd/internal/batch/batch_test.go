package batch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestRowsAreCheckedAndTyped(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	const good = head + "A1;1,50\nA2;2,50\n"
	for text, want := range map[string]string{
		head:                                  "no rows",
		good + "A1;3\n":                       `line 4: the step "A1" is repeated from line 2`,
		good + "a 01;3\n":                     `line 4: the step "a 01" differs from "A1"`,
		good + ";4\n":                         "line 4: the step in column",
		good + "Summe;4\n":                    "total row",
		good + "Razem;4\n":                    "total row",
		head + "Total 2026;4\nA;1\nB;3\n":     "total row",
		good + "A3;0\n":                       "line 4: ",
		good + "A3;-3\n":                      "must not be paid",
		good + "4,2E+15;3\n":                  "scientific",
		good + "A3;12":                        "cut off",
		"amount;invoice\n1;A10\n2;A11\n5;A1":  "cut off",
		head + "A1;1,234\n":                   "ambiguous",
		"invoice;Betrag\nA1;1\n":              "--column amount=",
		"invoice;amount;Currency\nA1;1;$\n":   "differs from --money",
		"invoice;amount;ccy\nA1;1;USD\n":      "differs from --money",
		"invoice;amount;currency\nA1;1;USD\n": "differs from --money",
	} {
		f.wantRefusal(text, want)
	}
	f.wantRefusal(head+"A1;12.00\n", "--money amount=", noMoney)
	f.wantRefusal(good, "counts this field in EUR", func(o *Options) { o.Money["amount"] = "JPY" })

	const want = `{"amount":123450,"invoice":"007","tags":["a"],"to":{"floor":3,"zip":"01067"},"urgent":true}`
	p := f.submit("Invoice;Betrag;memo;urgent;tags;to.zip;to.floor;Clerk\n007;1.234,50;;WAHR;[\"a\"];01067;3;Ann\n", "done:1",
		func(o *Options) { o.Columns = map[string]string{"amount": "betrag"} })
	if got := fmt.Sprintf("%s %v", p.rows[0].payload, p.Summary.Unused); got != want+" [Clerk]" {
		t.Errorf("got %s, want %s and the unused column Clerk", got, want)
	}
	f.submit(want, "done:1", noMoney)
	f.submit(good+"A3;4,00", "done:3") // the sum of the others, but an invoice
	f.wantPaidOnce(4)
}

func TestResavedFileDoesNotPayTwice(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	resaved := [][2]string{{"00123", "123"}, {"INV-007", "inv-7"}, {"RE 5", "RE\u00a0 5"}, {"K-1", "K–1"}, {"X9", "'X9"}, {"1001", "1,001.00"},
		{"2000", "2.000"}, {"77.10", "77,1"}, {"+4930", "4930"}, {"12E3", "12000"}, {"1-2", "02. Jan"}, {"2026-01-05", "01/05/2026"},
		{"2026-03", "46082"}, {"Müller-1", "MÃ¼ller-1"}, {"Łódź", "?ód?"}, {"1234567890123456789", "1234567890123450000"},
		{"2234567890123999", "2234567890124000"}}
	for i, pair := range resaved {
		f.submit(fmt.Sprintf("%s%s;%d\n", head, pair[0], i+1), "done:1")
		for _, run := range []events.RunID{"suppliers", "other"} {
			f.wantRefusal(fmt.Sprintf("%s%s;%d\n", head, pair[1], i+1), fmt.Sprintf("the existing step %q", pair[0]), inRun(run))
		}
	}
	f.wantRefusal(head+"00123;1\n", `exists in the run "suppliers"`, inRun("other"))
	f.wantRefusal(head+"00123;2\n", "exists with EUR 1.00, but the row has EUR 2.00", again)
	f.wantRefusal("id;invoice;amount\nfirst;00123;1\n", "--step-column", func(o *Options) { o.StepColumn = "id" })
	f.submit("invoice;amount;memo\n00123;1;changed\n", "refused:1")
	f.submit(head+"INV-70;2\n1002;6\n2026-02-05;12\nMüller-2;14\n", "done:4") // the next invoices, with equal amounts
	f.submit(head+"123;1\n", "done:1", again)
	f.submit(head+"123;1\n", "done:1")
	f.wantPaidOnce(len(resaved) + 5)
}

func TestInterruptedRunContinuesInAnyOrderAndTask(t *testing.T) {
	t.Parallel()
	f, lines := start(t, ""), invoices("INV", 200)
	p, err := f.check(head + strings.Join(lines, ""))
	f.must(err)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	if err := p.Submit(ctx, func(int, int) { interrupt() }); err == nil || p.Tally().Counts[NotSubmitted] == 0 {
		t.Fatalf("got %v and %v, want an error and rows that were not submitted", err, p.Tally().Counts)
	}
	slices.Reverse(lines)
	f.submit(head+strings.Join(lines, ""), "done:200")
	f.openTask("feb", 100, time.Hour)
	p = f.submit(head+strings.Join(lines, "")+"=1+1;1\n", "done:201", inTask("feb"), func(o *Options) { o.Request.ExpiresInMS = 600_000 })
	if s := p.Summary; s.New != 1 || s.Existing != 200 || s.Total["eur_cents"] != 100 {
		t.Errorf("got %+v, want 200 existing rows and a new one of 100 cents", s)
	}
	f.wantPaidOnce(201)
	var out strings.Builder
	f.must(p.WriteCSV(&out))
	if want := `202,"'=1+1","done"`; !strings.Contains(out.String(), want) {
		t.Errorf("got %s, want the row %s", &out, want)
	}
}

func TestMovedRowIsNotReportedAsRefused(t *testing.T) {
	t.Parallel()
	f := start(t, "", "concurrency: 32", "concurrency: 32\nrate: 1/h\nexpires: 10h")
	f.openTask("aside", 1000, time.Hour)
	f.submit(head+"A;1\n", "done:1")
	submit := func(text string) *Plan {
		p, err := f.check("invoice;amount;memo\n" + text)
		f.must(err)
		f.must(p.Submit(t.Context(), noProgress))
		return p
	}
	submit("B;2;rent\n")
	waiting, err := f.producer.Get(t.Context(), wire.GetRequest{RunID: "suppliers", CausalID: "B"})
	f.must(err)
	_, err = client.Call[wire.RetryRequest, wire.Effect](t.Context(), f.operator, wire.EffectRetry,
		wire.RetryRequest{EffectID: waiting.EffectID, Replace: true, TaskID: "aside"})
	f.must(err)
	for row, want := range map[string]string{"B;2;rent\n": "map[wait:1]", "B;2;other\n": "map[refused:1]"} {
		if got := fmt.Sprint(submit(row).Tally().Counts); got != want {
			t.Errorf("counts for %q = %s, want %s", row, got, want)
		}
	}
}

func TestRetryAndBudget(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	f.setBusy(true)
	f.submit(head+"A;1\nB;2\n", "retry:2")
	f.setBusy(false)
	f.submit(head+"A;1\nB;2\n", "retry:2")
	f.submit(head+"B;2\n", "done:1", inRun("other"), again)
	f.wantRefusal(head+"B;2\n", `exists in the run "other"`, retry)
	f.wantRefusal(head+"A;1\nA-new;1\n", `replaced by "A-new"`, retry)
	f.submit(head+"A;1\n", "done:1", retry)
	f.submit(head+"A;1\n", "done:1", retry)
	f.openTask("small", 300, time.Hour)
	f.submit(head+"C;3\nD;1\nE;1\n", "done:1 repeat:2", inTask("small"))
	f.submit(head+"C;3\nD;1\nE;1\n", "done:1 repeat:2")
	f.wantPaidOnce(3)
}

func TestRowPaidDuringTheReviewIsFound(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	p, err := f.check(head + "A;1\nB;2\n")
	f.must(err)
	f.submit(head+"A;1\n", "done:1")
	f.must(p.Recheck(t.Context()))
	f.submit(head+"B;2\n", "done:1", inRun("other"))
	if err := p.Recheck(t.Context()); !strings.Contains(fmt.Sprint(err), `exists in the run "other"`) {
		t.Errorf("got %v, want an error that names the other run", err)
	}
}

func TestBacklogLargerThanTheLedger(t *testing.T) {
	t.Parallel()
	f := start(t, "limits: {profile: local, live_bytes: 1MiB}\n")
	f.submit(head+strings.Join(invoices("INV", 100), ""), "done:100")
	f.wantPaidOnce(100)
}

func TestExampleContractsCanBeChecked(t *testing.T) {
	files, _ := filepath.Glob("../../contracts/*.yaml")
	if len(files) == 0 {
		t.Fatal("got no files, want the example contracts")
	}
	for _, file := range files {
		source, _ := os.ReadFile(file)
		contract, err := operation.Compile(file, source)
		if err != nil {
			t.Fatal(err)
		}
		visible := terms{Operation: wire.Operation{Name: contract.Name, Input: contract.Input, Cost: contract.BoundText(), Exposes: contract.Exposes}}
		if _, err := visible.compile(visible.Cost, nil); err != nil {
			t.Errorf("%s: got %v, want its schema and cost to compile", file, err)
		}
	}
}

func TestCollectedStepIsRecognized(t *testing.T) {
	tiertest.Soak(t) // collection takes a minute
	t.Parallel()
	f, text := start(t, "limits: {profile: service, effect_records: 40}\n"), head+strings.Join(invoices("Acme AG/INV", 35), "")
	f.openTask("brief", 1e6, 10*time.Second)
	first := f.submit(text, "done:35", inTask("brief"))
	var collected *row
	for deadline := time.Now().Add(2 * time.Minute); collected == nil; time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("no effect was collected, want at least one")
		}
		for _, r := range first.rows {
			if x, err := f.producer.Get(t.Context(), wire.GetRequest{EffectID: r.result.id}); err == nil && x.Operation == "" {
				collected = r
			}
		}
	}
	f.wantRefusal(head+collected.step+";1\n", "collected", inRun("other"))
	f.wantRefusal(head+strings.ToLower(collected.step)+";1\n", "collected")
	f.wantHolder("suppliers", events.CausalID(strings.Replace(collected.step, " AG", "", 1)), "Acme", "INV", collected.step+", attempt 0, is done")
	f.submit(text, "done:35")
	f.wantPaidOnce(35)
}

const workbook = `<?xml version="1.0" encoding="UTF-8"?>
<office:document xmlns:office="urn:oasis:names:tc:opendocument:xmlns:office:1.0" xmlns:t="urn:oasis:names:tc:opendocument:xmlns:table:1.0"
 xmlns:x="urn:oasis:names:tc:opendocument:xmlns:text:1.0" xmlns:s="urn:oasis:names:tc:opendocument:xmlns:style:1.0"
 xmlns:n="urn:oasis:names:tc:opendocument:xmlns:datastyle:1.0" office:version="1.2" office:mimetype="application/vnd.oasis.opendocument.spreadsheet">
<office:automatic-styles>
<n:number-style s:name="N"><n:number n:decimal-places="2" n:min-integer-digits="1" n:grouping="true"/><n:text> €</n:text></n:number-style>
<s:style s:name="money" s:family="table-cell" s:data-style-name="N"/>
</office:automatic-styles>
<office:body><office:spreadsheet><t:table t:name="Invoices">
<t:table-row><t:table-cell><x:p>Suppliers, January</x:p></t:table-cell></t:table-row>
<t:table-row><t:table-cell/></t:table-row>
<t:table-row><t:table-cell><x:p>Invoice</x:p></t:table-cell><t:table-cell><x:p>Amount</x:p></t:table-cell></t:table-row>
<t:table-row><t:table-cell><x:p>007</x:p></t:table-cell><t:table-cell t:style-name="money" office:value-type="float" office:value="1234.5"/></t:table-row>
<t:table-row><t:table-cell><x:p>Müller; "A"</x:p></t:table-cell><t:table-cell office:value-type="float" office:value="0.1"/></t:table-row>
</t:table></office:spreadsheet></office:body></office:document>`

func TestFilesSavedByLibreOffice(t *testing.T) {
	tiertest.Soak(t)
	program, err := exec.LookPath("soffice")
	if err != nil {
		t.Skip("needs LibreOffice: .ci/tools --thorough installs it")
	}
	f := start(t, "")
	const original = "invoice,amount\n007,1234.50\n\"Müller; \"\"A\"\"\",0.10\n"
	f.submit(original, "done:2")
	for locale, amount := range map[string]string{"en_US": "1,234.50", "de_DE": "1.234,50"} {
		dir := t.TempDir()
		convert := func(name, text, format string) string {
			f.must(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
			cmd := exec.CommandContext(t.Context(), program, "-env:UserInstallation=file://"+dir, "--headless", "--convert-to", format, "--outdir", "out", name)
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir, "LC_ALL="+locale+".UTF-8")
			f.must(cmd.Run())
			extension, _, _ := strings.Cut(format, ":")
			path := filepath.Join(dir, "out", "a."+extension)
			saved, err := os.ReadFile(path)
			f.must(errors.Join(err, os.Remove(path)))
			return string(saved)
		}
		// Commas in UTF-8, semicolons in Windows-1252, and tabs in UTF-16.
		for options, label := range map[string]string{"44,34,76": "utf-8", "59,34,1": "windows-1252", "9,34,65535": "utf-8"} {
			f.must(f.encoding.UnmarshalText([]byte(label)))
			saved := convert("a.fods", workbook, "csv:Text - txt - csv (StarCalc):"+options)
			if !strings.Contains(strings.ReplaceAll(saved, "\x00", ""), amount) {
				t.Errorf("%s: got %q, want the amount %s", locale, saved, amount)
			}
			f.submit(saved, "done:2")
		}
		f.encoding = table.Encoding{}
		f.wantRefusal(convert("a.fods", workbook, "xlsx"), ".xlsx")
		f.wantRefusal(convert("a.csv", original, "csv"), `the step "7" seems to be the existing step "007"`)
	}
	f.wantPaidOnce(2)
}

// BenchmarkRate compares checking and submitting a file with sending the same requests directly, each
// to a new ledger.
//
// The last ratio was 0.94.
func BenchmarkRate(b *testing.B) {
	const rows = 5000
	text := head + strings.Join(invoices("INV", rows), "")
	measure := func(isDirect bool) time.Duration {
		f, began := start(b, "limits: {profile: service}\n"), time.Now()
		p, err := f.check(text, func(o *Options) { o.Observer = f.operator })
		f.must(err)
		if isDirect {
			began = time.Now()
			f.must(forEach(b.Context(), p.rows, concurrency, noProgress, func(r *row) error {
				request := wire.SubmitRequest{PrepareRequest: p.options.Request, Wait: wire.WaitNone}
				request.CausalID, request.Payload = new(events.CausalID(r.step)), r.payload
				_, err := f.producer.Submit(b.Context(), request)
				return err
			}))
		} else {
			f.must(p.Submit(b.Context(), noProgress))
		}
		elapsed := time.Since(began)
		f.submit(text, fmt.Sprint("done:", rows)) // the backlog must not slow the next measurement
		return elapsed
	}
	var direct, fromFile time.Duration
	for b.Loop() {
		direct, fromFile = direct+measure(true), fromFile+measure(false)
	}
	b.ReportMetric(float64(b.N*rows)/fromFile.Seconds(), "rows/s")
	b.ReportMetric(direct.Seconds()/fromFile.Seconds(), "of-direct")
}
