package batch

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// The column memo stands for the supplier.
const supplierHead = "memo;invoice;amount\n"

func bySupplier(o *Options) { o.StepColumn = "memo,invoice" }

func withReplace(o *Options) { o.Replace = true }

func TestRespelledSupplierIsNotPaidAgain(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	pairs := [][2]string{{"O'Brien", "O’Brien"}, {"Acme GmbH", "Acme"}, {"Müller", "Mueller"}, {"Jörg", "Jorg AG"}, {"Nord A/S", "Nord"}, {"100% Bio", "100 Bio"}}
	for _, pair := range pairs {
		paid, respelled := pair[0]+";INV-1;5\n", pair[1]+";INV-1;5\n"
		f.wantRefusal(supplierHead+paid+respelled, "on line 2, which has the same cost", bySupplier)
		f.submit(supplierHead+paid, "done:1", bySupplier)
		for _, o := range []option{bySupplier, inRun("other"), withReplace, retry, func(o *Options) { o.DryRun = true }} {
			f.wantRefusal(supplierHead+respelled, "may be another spelling of the existing step", bySupplier, o)
		}
		f.wantRefusal(supplierHead+paid+respelled, "a file of their own", bySupplier)
	}
	f.wantRefusal("invoice;amount\nAcme AG/INV-1;5\n", `"Acme GmbH/INV-1"`)
	f.submit(supplierHead+"Acme;INV-1;6\nAcme;INV-2;5\n", "done:2", bySupplier)

	p := f.submit(supplierHead+"Mueller;INV-1;5\n", "done:1", bySupplier, again)
	if len(p.Summary.Repeated) != 1 {
		t.Errorf("repeated = %v, want the row", p.Summary.Repeated)
	}
	f.submit(supplierHead+"Müller;INV-1;5\nMueller;INV-1;5\n", "done:2", bySupplier)
	f.wantPaidOnce(len(pairs) + 3)
}

func TestRespelledCorrectionIsQuestionedAtAnyCost(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	f.submit(supplierHead+"Acme GmbH;INV-1;5\nWeber;W-7;5\n", "done:2", bySupplier)
	f.setBusy(true)
	f.submit(supplierHead+"Müller;INV-1;5\n", "retry:1", bySupplier)
	f.wantRefusal(supplierHead+"Mueller;INV-1;4\n", `"Müller/INV-1"`, bySupplier, replace)
	const corrected = supplierHead + "Acme;INV-1;4\n"
	for _, want := range []string{`"Acme GmbH/INV-1"`, "which has EUR 5.00 and is not in the file", "a file of their own"} {
		f.wantRefusal(corrected, want, bySupplier, replace)
		f.wantRefusal(corrected, want, bySupplier, replace, inRun("other"))
	}

	// A file that has both spellings means both.
	f.submit(supplierHead+"Weber;W-7;5\nWeber GmbH;W-7;6\n", "done:1 retry:1", bySupplier, replace)
	f.setBusy(false)
	f.submit(supplierHead+"Weber GmbH;W-7;7\n", "not_replaced:1", bySupplier, replace)
	f.submit(supplierHead+"Weber;W-7;5\nWeber GmbH;W-7;7\n", "done:2", bySupplier, replace)
	for month := 2; month <= 13; month++ {
		f.submit(supplierHead+fmt.Sprintf("Acme GmbH;INV-%d;5\nApex GmbH;INV-%d;6\n", month, month-1), "done:2", bySupplier, replace)
	}

	if p := f.submit(corrected, "done:1", bySupplier, replace, again); len(p.Summary.Repeated) != 1 {
		t.Errorf("repeated = %v, want the row", p.Summary.Repeated)
	}
	f.submit(corrected, "done:1", bySupplier, replace)
	f.wantPaidOnce(3 + 24 + 1)
}

func TestRecurringInvoicesRaiseNoSuspicion(t *testing.T) {
	t.Parallel()
	f, text := start(t, ""), supplierHead
	for month := 1; month <= 12; month++ {
		text += fmt.Sprintf("Acme GmbH;2026-%02d;5\nApex GmbH;2026-%02[1]d;5\n", month)
		f.submit(text, fmt.Sprint("done:", 2*month), bySupplier)
	}
	f.submit(supplierHead+"A/B;1;5\nA;B/1;5\n", "done:2", bySupplier)
}

func TestRespelledBusinessKey(t *testing.T) {
	t.Parallel()
	f := start(t, "", "exposes: [invoice, amount]", "exposes: [invoice, amount, memo]\nunique: {key: 'pay:${payload.memo}:${payload.invoice}'}")
	const head = "id;" + supplierHead
	byID := func(o *Options) { o.StepColumn = "id" }
	f.wantRefusal(head+"a1;Nord: A/S;INV-1;5\na2;Nord;INV-1;5\n", `has the business key "pay:nord:inv-1"`, byID)
	f.submit(head+"a1;Nord: A/S;INV-1;5\n", "done:1", byID)
	f.wantRefusal(head+"a2;Nord;INV-1;5\n", `another spelling of "pay:nord%3a a/s:inv-1"`, byID, inRun("other"))
	// The ledger refuses an equal key, which does not hold up the other rows.
	f.submit(head+"a3;NORD: A/S;INV-1;5\na4;Nord;INV-2;5\n", "done:1 stop:1", byID)
	f.wantPaidOnce(2)
}

func TestUnpaidStepIsNotRevivedAfterItsRespelling(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	const first, respelled = supplierHead + "Acme GmbH;INV-1;5\n", supplierHead + "Acme;INV-1;5\n"
	f.setBusy(true)
	f.submit(first, "retry:1", bySupplier)
	f.setBusy(false)
	f.wantRefusal(respelled, "another spelling", bySupplier)
	f.submit(respelled, "done:1", bySupplier, again)
	f.wantRefusal(first, "another spelling", bySupplier, retry)
	p := f.submit(first, "not_replaced:1", bySupplier, withReplace, again)
	if got, want := p.Summary.Skipped[0].Message, "with --replace and --step"; !strings.Contains(got, want) {
		t.Errorf("message = %q, want one with %q", got, want)
	}
	f.wantPaidOnce(1)
}

func TestUnpaidStepIsNotRevivedAtAnotherCost(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	const first = supplierHead + "Acme GmbH;INV-1;5\n"
	f.setBusy(true)
	f.submit(first, "retry:1", bySupplier)
	f.setBusy(false)
	f.submit(supplierHead+"Acme;INV-1;4\n", "done:1", bySupplier)
	f.wantRefusal(first, "which has EUR 4.00", bySupplier, retry)
	f.submit(supplierHead+"Acme GmbH;INV-1;6\n", "not_replaced:1", bySupplier, withReplace)
	f.wantPaidOnce(1)
}

func TestRespellingOfAnotherStepCounts(t *testing.T) {
	const name = "Acme GmbH/INV-1"
	for label, c := range map[string]struct {
		attempt
		want bool
	}{
		"paid":            {attempt{operation: "pay", cost: cost{5}, advice: wire.AdviceDone}, true},
		"waiting":         {attempt{operation: "pay", cost: cost{5}, advice: wire.AdviceWait}, true},
		"unknown":         {attempt{operation: "pay", cost: cost{5}, advice: wire.AdviceAskOperator}, true},
		"collected":       {attempt{advice: wire.AdviceDone}, true},
		"already sent":    {attempt{operation: "pay", cost: cost{5}, advice: wire.AdviceStop, fate: wire.FateStopped, isAlreadySent: true}, true},
		"revoked":         {attempt{operation: "pay", cost: cost{5}, advice: wire.AdviceStop, fate: wire.FateStopped, isRevoked: true}, true},
		"dismissed":       {attempt{operation: "pay", cost: cost{5}, advice: wire.AdviceNewStep, fate: wire.FateNotDone, isDismissed: true}, true},
		"denied":          {attempt{operation: "pay", cost: cost{5}, advice: wire.AdviceStop, fate: wire.FateStopped}, false},
		"declined":        {attempt{operation: "pay", cost: cost{5}, advice: wire.AdviceNewStep, fate: wire.FateNotDone}, false},
		"other operation": {attempt{operation: "bill", cost: cost{5}, advice: wire.AdviceDone}, false},
	} {
		r := &row{step: "Acme/INV-1", cost: cost{5}}
		p := &Plan{terms: &terms{Operation: wire.Operation{Name: "pay"}}, rows: []*row{r}}
		inRun("suppliers")(&p.options)
		s := newRespellings(p)
		c.step = name
		s.add(&c.attempt)
		if doubt, _ := s.describe(r); (doubt != "") != c.want {
			t.Errorf("%s: doubt = %q, want one: %v", label, doubt, c.want)
		}
	}
}

func TestRecentGapIsMentioned(t *testing.T) {
	now := events.InstantOf(time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC))
	for days, want := range map[time.Duration]int{1: 1, 100: 0} {
		p := &Plan{terms: &terms{Operation: wire.Operation{Unique: &wire.Unique{}}}, Summary: Summary{New: 1}}
		p.warnAboutListedKeys(&wire.Status{Time: now, Gaps: []wire.Gap{{ConfirmedAt: now.Add(-days * 24 * time.Hour)}}})
		if got := p.Summary.Warnings; len(got) != want {
			t.Errorf("after %d days: warnings = %q, want %d", days, got, want)
		}
	}
}
