package sheet

import (
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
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
		"a\u202eb": `a\u202eb`, "é\u2067\u200f\u061c": `é\u2067\u200f\u061c`, "a\u200b\ufeff\u2028": `a\u200b\ufeff\u2028`,
		"a\U000e0041": `a\U000e0041`, "a\u200db": `a\u200db`, "می\u200cرود": "می\u200cرود", "❤\ufe0f\u200d🔥": "❤\ufe0f\u200d🔥",
	} {
		rows, err := csv.NewReader(bytes.NewReader(buildReportCSV(text))).ReadAll()
		if err != nil || len(rows) != 2 || rows[1][1] != want {
			t.Errorf("%q: got %q, %v", text, rows, err)
		}
	}
}

func TestEffectsExportHasColumnsPerUnit(t *testing.T) {
	var all []*wire.Effect
	add := func(x *wire.Effect) { all = append(all, x) }
	reservation := []events.ReservationLine{{TaskID: "a", Unit: "effects", Amount: 1}, {TaskID: "a", Unit: "yen", Amount: 9}, {TaskID: "top", Unit: "yen", Amount: 9}}
	add(&wire.Effect{EffectID: "E1", Position: events.Position{Seq: 12, Index: 10}, UpdatedAt: events.InstantOf(time.Unix(1, 0)), State: wire.StateUnknown, Unknown: &wire.Unknown{Reason: events.ReasonTimeout}, TaskID: "a", Reservation: reservation})
	add(&wire.Effect{EffectID: "E2", State: wire.StateSettled, Outcome: events.OutcomeSucceeded, TaskID: "a", Resource: "=1+1", Reservation: reservation,
		Cost: events.Amounts{"calls": 1}, Charged: events.Amounts{"calls": 7}, Contradicted: []events.Contradicted{{Cost: events.Amounts{"calls": 2}}},
		Completion: &wire.Completion{Outcome: events.OutcomeFailed, ProviderRef: "job", Cost: events.Amounts{"calls": 4}}})
	add(&wire.Effect{EffectID: "E3", State: wire.StateSettled, Advice: wire.AdviceAskOperator, TokenID: "t1", Cost: events.Amounts{"calls": 5}, Charged: events.Amounts{"calls": 1},
		Contradicted:       []events.Contradicted{{Differs: []events.Difference{events.DiffersInCost}}, {Differs: []events.Difference{events.DiffersInProviderRef}}},
		ContradictionsOpen: 1, Corrections: make([]wire.Correction, 2)})
	want := strings.Join(effectColumns, ",") + `,"spent_calls","held_calls","spent_yen","held_yen",contradicted,contradictions_open,corrections,token_id,` +
		"approvers,evidence_reference,currency,amount_spent,amount_held,amount_requested,key_sent,sent_at,settled_at,corrected_at,fate,unchanged_since" + "\r\n" +
		`1970-01-01T00:00:00Z,"E1","unknown",,,"timeout",,,"a",,,,,,,0,0,0,9,,0,0,,,,,,,,,,,,,"12.10@1970-01-01T00:00:01Z"` + "\r\n" +
		`1970-01-01T00:00:00Z,"E2","settled","failed","failed",,,"'=1+1","a",,,,,"job",,7,0,0,0,"outcome",0,0,,,,,,,,,,,,,` + "\r\n" +
		`1970-01-01T00:00:00Z,"E3","settled",,,,,,,,,,,,,1,0,0,0,"provider_ref cost",1,2,"t1",,,,,,,,,,,,` + "\r\n"
	if got := exportEffects(t, Effects{}, all...); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func exportEffects(t *testing.T, e Effects, all ...*wire.Effect) string {
	t.Helper()
	var out strings.Builder
	if err := e.Write(&out, listEffects(all)); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func listEffects(all []*wire.Effect) func(func(*wire.Effect) error) error {
	return func(add func(*wire.Effect) error) error {
		for _, x := range all {
			if err := add(x); err != nil {
				return err
			}
		}
		return nil
	}
}

func TestEffectsExportHasApproversAndDecimals(t *testing.T) {
	got := exportEffects(t, Effects{Units: words.Units{"yen": {Code: "JPY"}}, Zone: time.FixedZone("", 3600)},
		&wire.Effect{Tenant: "main", State: wire.StateSettled, MaxCost: events.Amounts{"usd_cents": 140000}, Charged: events.Amounts{"usd_cents": 123456, "calls": 1}, Evidence: &events.Evidence{Reference: "=po_1"},
			Permit: &wire.Permit{Approver: "main/bob", Approvals: &[]events.Actor{"main/ann", "main/bob"}}},
		&wire.Effect{State: wire.StateSettled, Charged: events.Amounts{"eur_cents": 5, "yen": 700}})
	for i, want := range []string{
		"approvers,evidence_reference,created_local,currency,amount_spent,amount_held,amount_requested,currency_2,amount_spent_2,amount_held_2,amount_requested_2,key_sent,sent_at,settled_at,corrected_at,fate,unchanged_since",
		`"ann bob","'=po_1",1970-01-01 01:00:00,"USD",1234.56,0.00,1400.00,,,,,,,,,,`,
		`,,,1970-01-01 01:00:00,"EUR",0.05,0.00,0.00,"JPY",700,0,0,,,,,,`,
	} {
		if line := strings.Split(got, "\r\n")[i]; !strings.HasSuffix(line, want) {
			t.Errorf("line %d = %s, want it to end with %s", i+1, line, want)
		}
	}
}

func TestEffectsExportHasKeyAndTimes(t *testing.T) {
	at := func(day int) events.Instant { return events.InstantOf(time.Date(2026, 1, day, 0, 0, 0, 0, time.UTC)) }
	evidence := &events.Evidence{At: at(2)}
	for want, x := range map[string]*wire.Effect{
		`,,,,,`:                       {State: wire.StatePrepared},
		`,"k",,,`:                     {State: wire.StateUnknown},
		`,"k",2026-01-01T00:00:00Z,,`: {State: wire.StateUnknown, SentAt: at(1), Evidence: evidence},
		`,"k",,2026-01-03T00:00:00Z,`: {State: wire.StateSettled, Evidence: evidence, Completion: &wire.Completion{At: at(3)}},
		`,"'-k",2026-01-01T00:00:00Z,2026-01-02T00:00:00Z,2026-01-05T00:00:00Z`: {State: wire.StateSettled, KeySent: "-k", SentAt: at(1),
			Evidence: evidence, Corrections: []wire.Correction{{At: at(4)}, {At: at(5)}}},
	} {
		x.IdempotencyKey = "k"
		if got := exportEffects(t, Effects{}, x); !strings.HasSuffix(got, want+",,"+encodeReview(x)+"\r\n") {
			t.Errorf("export = %s, want it to end with %s", got, want)
		}
	}
}

// A large export is written while the effects are listed, and its last row can decide the columns
// and the byte order mark (invariants S3 and S5).
func TestLargeExportIsStreamed(t *testing.T) {
	all := slices.Repeat([]*wire.Effect{{State: wire.StateSettled, Resource: "a"}}, maxKeptBytes/rowOverhead)
	all = append(all, &wire.Effect{State: wire.StateSettled, Resource: "é", Charged: events.Amounts{"usd_cents": 1}})
	var out strings.Builder
	writtenBeforeEnd := 0
	err := Effects{}.Write(&out, func(add func(*wire.Effect) error) error {
		defer func() { writtenBeforeEnd = out.Len() }()
		return listEffects(all)(add)
	})
	text, hasMark := strings.CutPrefix(out.String(), byteOrderMark)
	rows, readErr := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil || readErr != nil || len(rows) != len(all)+1 || !hasMark || !slices.Contains(rows[0], "spent_usd_cents") {
		t.Fatalf("export = %d rows, %v, %v, starting with %.300q; want %d rows, a byte order mark and spent_usd_cents", len(rows), err, readErr, out.String(), len(all)+1)
	}
	if held := out.Len() - writtenBeforeEnd; held > writeBytes {
		t.Errorf("%d bytes were held back, want at most %d", held, writeBytes)
	}

	err = Effects{}.Write(io.Discard, func(add func(*wire.Effect) error) error {
		defer func() { all = append(all, &wire.Effect{MaxCost: events.Amounts{"calls": 1}}) }()
		return listEffects(all)(add)
	})
	if !errors.Is(err, errChanged) {
		t.Errorf("error after a new unit appeared = %v, want %v", err, errChanged)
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
