package batch

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

func replace(o *Options) { o.Replace = true }

func TestReplacePaysOnlyRowsThatNobodyPaidOrStopped(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	const file = head + "PAID;1\nOPEN;2\nFIXED;900\nMOVED;4\nRENAMED;5\nWITHDRAWN;6\nREVOKED;7\nTWICE;8\n"
	f.submit(head+"PAID;1\n", "done:1")
	f.setBusy(true)
	first := f.submit(file, "done:1 retry:7")
	f.submit(head+"TWICE;8\n", "retry:1", inRun("other"), again)
	f.wantRefusal(file, "use that --run-id with --replace, or remove the row\n", inRun("third"))
	f.wantRefusal(head+"FIXED;600\n", "again with --replace")
	corrected := f.submit(head+"FIXED;600\n", "retry:1", replace)
	if got, want := fmt.Sprint(corrected.Summary.Changed), "[{2 FIXED map[eur_cents:90000] map[eur_cents:60000]}]"; got != want {
		t.Errorf("changes = %s, want %s", got, want)
	}
	f.setBusy(false)
	f.submit(head+"MOVED;4\nRENAMED-b;5\n", "done:2", inRun("other"), again)
	_, err := f.producer.Withdraw(t.Context(), wire.EffectReasonRequest{EffectID: first.byStep["WITHDRAWN"].result.id})
	f.must(err)
	_, err = f.operator.Revoke(t.Context(), wire.EffectReasonRequest{EffectID: first.byStep["REVOKED"].result.id})
	f.must(err)

	p := f.submit(strings.Replace(file, "PAID;1", "PAID;11", 1), "done:2 not_replaced:5 stop:1", replace, again, retry)
	for step, want := range map[string]string{"PAID": "is done", "FIXED": "for EUR 600.00, is not done; to go back to these values, run: --replaces", "MOVED": `run "other"`, "RENAMED": "RENAMED-b", "WITHDRAWN": "withdrawn"} {
		if got := p.byStep[step].result.note; !strings.Contains(got, want) {
			t.Errorf("%s: message = %q, want it to contain %q", step, got, want)
		}
	}
	f.submit(head+"TWICE;8\n", "not_replaced:1", inRun("other"), replace)
	f.submit(head+"FIXED;600\nWITHDRAWN;66\n", "done:2", replace)
	f.wantPaidOnce(7)
}

func TestRecheckSkipsRowThatWasPaidDuringTheQuestion(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	const file = head + "INV-1;1\n"
	f.setBusy(true)
	f.submit(file, "retry:1")
	f.setBusy(false)
	p, err := f.check(file, replace)
	f.must(err)
	f.submit(file, "done:1", inRun("other"), again)
	f.must(p.Recheck(t.Context()))
	f.must(p.Submit(t.Context(), noProgress))
	if got := p.rows[0].result.advice; got != NotReplaced {
		t.Errorf("advice = %s, want %s", got, NotReplaced)
	}
}

func TestReplaceTellsSeparateInvoicesFromRenamedOnes(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	const file = head + "12;1\n12A;2\n13;3\n13b;3\n"
	f.submit(head+"12A;2\n", "done:1")
	f.setBusy(true)
	f.submit(head+"12;1\n13;3\n", "retry:2")
	f.setBusy(false)
	f.submit(head+"13b;3\n", "done:1")
	if got := f.submit(file, "done:3 not_replaced:1", replace).byStep["13"].result.note; !strings.Contains(got, "13b") {
		t.Errorf("message = %q, want it to name 13b", got)
	}
}

func TestReplacedRowIsNotReportedAsDone(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	f.setBusy(true)
	p, err := f.check(head + "INV-1;900\n")
	f.must(err)
	f.must(p.Submit(t.Context(), noProgress))
	f.submit(head+"INV-1;900\n", "retry:1")
	f.setBusy(false)
	f.submit(head+"INV-1;600\n", "done:1", replace)
	_, err = p.Wait(t.Context(), wire.WaitTerminal, time.Minute, noProgress)
	f.must(err)
	if got := p.Tally(); got.Counts[Replaced] != 1 || got.NeedAttention != 1 {
		t.Errorf("counts = %v, want one replaced row that needs attention", got.Counts)
	}
}

func TestRowThatAnOperatorMovedIsReportedUnderEveryTask(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	f.openTask("feb", 1e6, time.Hour)
	f.openTask("mar", 1e6, time.Hour)
	const file = "invoice;amount;memo\nINV-1;9;a\n"
	f.setBusy(true)
	id := f.submit(file, "retry:1").rows[0].result.id
	_, err := client.Call[wire.RetryRequest, wire.Effect](t.Context(), f.operator, wire.EffectRetry,
		wire.RetryRequest{EffectID: id, Replace: true, TaskID: "feb"})
	f.must(err)
	for _, task := range []events.TaskID{"jan", "feb", "mar"} {
		f.submit(file, "retry:1", inTask(task))
		f.submit(strings.Replace(file, ";a\n", ";b\n", 1), "refused:1", inTask(task))
	}
}

func TestPaidRowOffersToWithdrawItsLateCorrection(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	f.submit(fileOf(9, "INV-1"), "done:1")
	f.run(fileOf(6, "INV-1"), replace)
	p := f.submit(fileOf(9, "INV-1"), "not_replaced:1", replace)
	r := p.rows[0]
	if want := "these values were paid or sent; to withdraw the correction, which sends nothing, run: --replaces"; !strings.Contains(r.result.note, want) {
		t.Errorf("message = %q, want it to contain %q", r.result.note, want)
	}
	_, err := f.producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: p.requestOf(r), Replaces: r.found.id})
	f.must(err)
	f.submit(fileOf(9, "INV-1"), "done:1", replace)
	f.wantPaidOnce(1)
}

func TestStepThatCannotContinueOffersNoWayBack(t *testing.T) {
	t.Parallel()
	beforeGap := &wire.Effect{EffectID: "E", State: wire.StateSettled, Fate: wire.FateUnknown}
	got := Return{Latest: beforeGap, Command: "submit"}.describeWayBack()
	if want := "; these values cannot be requested again now; to see what can be done, run: effectd get E"; got != want {
		t.Errorf("way back = %q, want %q", got, want)
	}
	collected := &row{}
	(&Plan{}).recordEffect(collected, &wire.Effect{Fate: wire.FateSuperseded})
	if got := collected.result.note; got != collectedNote {
		t.Errorf("message = %q, want %q", got, collectedNote)
	}
}

func TestCorrectedRowOfARevokedStepIsToBeRemoved(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	f.setBusy(true)
	id := f.submit(fileOf(20, "INV-1"), "retry:1").rows[0].result.id
	_, err := f.operator.Revoke(t.Context(), wire.EffectReasonRequest{EffectID: id})
	f.must(err)
	f.wantRefusal(fileOf(25, "INV-1"), "was revoked, but the row has EUR 25.00; check --money, and remove the row;")
}
