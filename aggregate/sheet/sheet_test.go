package sheet

import (
	"bytes"
	"encoding/csv"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func buildReportCSV(tasks ...events.TaskID) []byte {
	r := wire.Report{Units: map[events.Unit]wire.Currency{"usd_cents": {Code: "USD", Exponent: 2}}}
	for _, task := range tasks {
		r.Items = append(r.Items, wire.ReportRow{Day: "2026-01-31", TaskID: task, Spending: wire.Spending{Unit: "usd_cents", Count: 2, Spent: 125005, Held: 7}})
	}
	return Report(&r, []wire.Dimension{wire.ByDay, wire.ByTask})
}

// A report is encoded as CSV with exact amounts, and it starts with a byte order mark if it
// contains non-ASCII text (invariants S2 and S3).
func TestReportIsEncodedAsCSV(t *testing.T) {
	const want = "day,task,parent,unit,count,spent,held,unknown,currency,spent_decimal,held_decimal,unknown_decimal\r\n" +
		`2026-01-31,"shop",,"usd_cents",2,125005,7,0,"USD",1250.05,0.07,0.00` + "\r\n"
	if got := string(buildReportCSV("shop")); got != want {
		t.Errorf("got\n%s", got)
	}
	if got := string(buildReportCSV("café")); got != "\ufeff"+strings.Replace(want, "shop", "café", 1) {
		t.Errorf("got\n%q", got)
	}
}

// Text cells are never evaluated as formulas and never contain control characters (invariants S1
// and S4).
func TestTextCellsAreNotInterpreted(t *testing.T) {
	for text, want := range map[events.TaskID]string{
		"=1+1": "'=1+1", "+1": "'+1", "-1": "'-1", "@SUM(A1)": "'@SUM(A1)", " =1": "' =1", "＝1": "'＝1", "\t=1": `'\u0009=1`,
		`a",=1+1,"b`: `a",=1+1,"b`, "a\n=1": `a\u000a=1`, "\x1b[2J": `\u001b[2J`, "a=1": "a=1", "日本語": "日本語",
	} {
		rows, err := csv.NewReader(bytes.NewReader(buildReportCSV(text))).ReadAll()
		if err != nil || len(rows) != 2 || rows[1][1] != want {
			t.Errorf("%q: got %q, %v", text, rows, err)
		}
	}
}

func TestEffectsExportHasColumnsPerUnit(t *testing.T) {
	var e Effects
	reservation := []events.ReservationLine{{TaskID: "a", Unit: "effects", Amount: 1}, {TaskID: "a", Unit: "yen", Amount: 9}, {TaskID: "top", Unit: "yen", Amount: 9}}
	e.Add(&wire.Effect{EffectID: "E1", State: wire.StateUnknown, Unknown: &wire.Unknown{Reason: events.ReasonTimeout}, TaskID: "a", Reservation: reservation})
	e.Add(&wire.Effect{EffectID: "E2", State: wire.StateSettled, Outcome: events.OutcomeSucceeded, TaskID: "a", Resource: "=1+1", Reservation: reservation,
		Cost: events.Amounts{"calls": 1}, Contradicted: []events.Contradicted{{Cost: events.Amounts{"calls": 2}}},
		Completion: &wire.Completion{Outcome: events.OutcomeFailed, ProviderRef: "job", Cost: events.Amounts{"calls": 4}}})
	e.Add(&wire.Effect{EffectID: "E3", State: wire.StateSettled, Advice: wire.AdviceAskOperator, TokenID: "t1", Cost: events.Amounts{"calls": 5}, Charged: events.Amounts{"calls": 1},
		Contradicted:       []events.Contradicted{{Differs: []events.Difference{events.DiffersInCost}}, {Differs: []events.Difference{events.DiffersInProviderRef}}},
		ContradictionsOpen: 1, Corrections: make([]wire.Correction, 2)})
	want := strings.Join(effectColumns, ",") + `,"spent_calls","held_calls","spent_yen","held_yen",contradicted,contradictions_open,corrections,token_id` + "\r\n" +
		`1970-01-01T00:00:00Z,"E1","unknown",,,"timeout",,,"a",,,,,,,0,0,0,9,,0,0,` + "\r\n" +
		`1970-01-01T00:00:00Z,"E2","settled","succeeded","failed",,,"'=1+1","a",,,,,"job",,7,0,0,0,"outcome",0,0,` + "\r\n" +
		`1970-01-01T00:00:00Z,"E3","settled",,,,,,,,,,,,,1,0,0,0,"provider_ref cost",1,2,"t1"` + "\r\n"
	if got := string(e.CSV()); got != want {
		t.Errorf("got\n%s", got)
	}
}

// LibreOffice imports a report without evaluating any text as a formula or garbling non-ASCII
// characters (invariants S1 and S3). The import treats both commas and semicolons as separators.
// The test specifies UTF-8 explicitly, because LibreOffice detects the encoding only in its
// interactive import dialog.
func TestLibreOfficeImportsReportSafely(t *testing.T) {
	tiertest.Soak(t)
	program, err := exec.LookPath("soffice")
	if err != nil {
		t.Skip("needs LibreOffice: .ci/tools --thorough installs it")
	}
	dir := t.TempDir()
	// As a control, append an unescaped formula to prove that the import does evaluate formulas.
	text := append(buildReportCSV("=1+1", "Zürich 日本語", "a;=2+2"), "=3+3\r\n"...)
	if err := os.WriteFile(filepath.Join(dir, "report.csv"), text, 0o600); err != nil {
		t.Fatal(err)
	}
	convert := exec.CommandContext(t.Context(), program, "-env:UserInstallation=file://"+dir, "--headless",
		"--infilter=CSV:44/59,34,76", "--convert-to", "fods", "report.csv")
	convert.Dir = dir
	if out, err := convert.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	document, err := os.ReadFile(filepath.Join(dir, "report.fods"))
	if err != nil {
		t.Fatal(err)
	}
	_, cells, _ := strings.Cut(string(document), "<office:body>")
	for _, want := range []string{"<text:p>day</text:p>", "=1+1</text:p>", "<text:p>Zürich 日本語</text:p>", "<text:p>a;=2+2</text:p>",
		`office:value="1250.05"`, `table:formula="of:=3+3"`} {
		if !strings.Contains(cells, want) {
			t.Errorf("the document lacks %s", want)
		}
	}
	if strings.Count(cells, "table:formula") != 1 || t.Failed() {
		t.Errorf("want exactly one formula in\n%.5000s", cells)
	}
}
