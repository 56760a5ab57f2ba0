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

func revert(o *Options) { o.Replace, o.Revert = true, true }

// giveUp withdraws, revokes or dismisses the steps of p that have these words in their names.
func (f *fixture) giveUp(p *Plan, suffix string) {
	f.Helper()
	id := func(name string) events.EffectID { return p.byStep[name+suffix].result.id }
	_, err := f.producer.Withdraw(f.Context(), wire.EffectReasonRequest{EffectID: id("WITHDRAWN")})
	f.must(err)
	_, err = f.operator.Revoke(f.Context(), wire.EffectReasonRequest{EffectID: id("REVOKED")})
	f.must(err)
	_, err = client.Call[wire.DismissRequest, wire.Effect](f.Context(), f.operator, wire.EffectDismiss,
		wire.DismissRequest{EffectID: id("DISMISSED"), Reason: "paid by hand"})
	f.must(err)
}

// fileOf returns a file in which every step has the same amount. The amount 0 is invalid.
func fileOf(amount int, steps ...string) string {
	return head + strings.Join(steps, fmt.Sprintf(";%d\n", amount)) + fmt.Sprintf(";%d\n", amount)
}

// run submits a file whose results do not matter.
func (f *fixture) run(text string, options ...option) {
	f.Helper()
	p, err := f.check(text, options...)
	f.must(err)
	f.must(p.Submit(f.Context(), noProgress))
}

func revertedSteps(p *Plan) (steps []string) {
	for _, r := range p.Summary.Reverted {
		steps = append(steps, r.Step)
	}
	return steps
}

func TestRevertContinuesOnlyRowsThatNobodyGaveUp(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	steps := []string{"STOPPED", "CORRECTED", "MOVED", "WITHDRAWN-1", "DISMISSED-1", "WITHDRAWN-2", "REVOKED-2", "DISMISSED-2", "REVOKED-1"}
	f.setBusy(true)
	first := f.submit(fileOf(9, steps...), "retry:9")
	f.submit(fileOf(6, "CORRECTED"), "retry:1", replace)
	f.run("invoice;amount;memo\nDISMISSED-1;0;other\n", replace) // only a step that needs attention can be dismissed
	f.giveUp(first, "-1")
	f.run(fileOf(0, steps[:8]...), replace) // a revoked step takes no correction
	f.giveUp(first, "-2")
	f.setBusy(false)
	f.submit(fileOf(9, "MOVED"), "done:1", inRun("other"), again)

	if got := f.submit(fileOf(9, steps...), "not_replaced:7 stop:2", replace).Summary.Revertible; got != 1 {
		t.Errorf("revertible = %d, want 1", got)
	}
	f.wantPaidOnce(1)
	for _, want := range []string{"[STOPPED]", "[]"} {
		p := f.submit(fileOf(9, steps...), "done:1 not_replaced:6 stop:2", revert, again, retry)
		if got := fmt.Sprint(revertedSteps(p)); got != want {
			t.Errorf("reverted = %s, want %s", got, want)
		}
		f.wantPaidOnce(2)
	}
	f.submit(fileOf(6, "CORRECTED"), "done:1", revert)
	f.wantPaidOnce(3)
}

func TestRevertSkipsRowsThatChangedAfterTheList(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	steps := []string{"SAME", "CORRECTED", "STOPPED", "WITHDRAWN", "REVOKED", "DISMISSED"}
	f.setBusy(true)
	first := f.submit(fileOf(9, steps...), "retry:6")
	f.run(fileOf(0, steps...), replace)
	p, err := f.check(fileOf(9, steps...), revert)
	f.must(err)
	if got := revertedSteps(p); len(got) != len(steps) {
		t.Fatalf("reverted = %v, want %v", got, steps)
	}
	f.giveUp(first, "")
	f.submit(fileOf(6, "CORRECTED"), "retry:1", replace)
	f.run("invoice;amount;memo\nSTOPPED;0;other\n", replace)
	f.setBusy(false)

	f.must(p.Submit(t.Context(), noProgress))
	_, err = p.Wait(t.Context(), wire.WaitTerminal, time.Minute, noProgress)
	f.must(err)
	if got, want := fmt.Sprint(p.Tally().Counts), "map[done:1 not_replaced:5]"; got != want {
		t.Errorf("counts = %s, want %s", got, want)
	}
	f.wantPaidOnce(1)
	f.submit(fileOf(6, "CORRECTED"), "done:1", retry) // the correction was not stopped
}

func TestRevertTakesBackOnlyInvalidCorrectionsOfPaidRows(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	f.openTask("feb", 1e6, time.Hour)
	steps := []string{"TYPO", "VALID", "BOTH"}
	f.submit(fileOf(9, steps...), "done:3")
	f.run(fileOf(6, "VALID", "BOTH"), replace)
	f.run(fileOf(0, "TYPO", "BOTH"), replace)
	f.submit(fileOf(9, steps...), "not_replaced:3", replace)
	p := f.submit(fileOf(9, steps...), "done:1 not_replaced:2", revert, inTask("feb"))
	if got := p.Summary; len(got.Reverted) != 1 || !got.Reverted[0].Done || got.Resumed != 0 {
		t.Errorf("summary = %+v, want one done row that is not sent", got)
	}
	f.submit(fileOf(9, steps...), "done:1 not_replaced:2", replace)
	f.wantPaidOnce(3)
}
