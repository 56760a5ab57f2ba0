//go:build system || soak

package servicetest

import (
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
)

// This file has the payments of a [fileQuarter] that come back, or whose corrections a restore loses.

// returnFee is what the bank keeps of some returns.
const returnFee = 500

func without(all, some []*bill) []*bill {
	return slices.DeleteFunc(slices.Clone(all), func(b *bill) bool { return slices.Contains(some, b) })
}

// listUnpaid asks the bank, and not the ledger.
func (q *fileQuarter) listUnpaid() []*bill {
	return slices.DeleteFunc(slices.Clone(q.bills), func(b *bill) bool { return b.isCancelled || q.bank.hasPaid(b) })
}

// recordReturns lets the bank return payments. The clerk records each with its fee.
func (q *fileQuarter) recordReturns(bills []*bill, fee int64) {
	for _, b := range bills {
		q.bank.returnPayment(b, fee)
		out := q.shell("effectd correct --run-id suppliers --step %s --cost EUR=%s --release-key --source statement --reference return --yes",
			words.ShellWord(b.step), formatEuros(fee))
		if out.code != 0 {
			q.t.Fatalf("the return of %s is refused, want it recorded:\n%s", b, out.text)
		}
	}
}

// returnUnlogged lets the bank return payments that the log lacks, so that only a match can report them.
func (q *fileQuarter) returnUnlogged(bills []*bill) {
	for _, b := range bills {
		q.bank.returnPayment(b, 0)
		q.seen.add("reported: " + b.story)
	}
	if out := q.match("--json"); strings.Count(out.text, "may be unpaid") != len(bills) {
		q.t.Errorf("match reports:\n%s\nwant %d payments that may be unpaid", out.text, len(bills))
	}
}

func (q *fileQuarter) wantReported(unpaid []*bill) {
	listed := q.list("--attention")
	for _, b := range unpaid {
		if !slices.ContainsFunc(listed, func(e map[string]string) bool { return stepOf(e) == b.step }) {
			q.t.Errorf("%s is unpaid, want it to need attention", b)
		}
		q.seen.add("reported: " + b.story)
	}
	if out := q.shell("effectd attention"); !out.has("history_missing") || !out.has("check what the service did") {
		q.t.Errorf("attention = %s, want history_missing, with a check at the service", out.text)
	}
}

func (q *fileQuarter) wantFees(count int) {
	fees := slices.DeleteFunc(q.list(""), func(e map[string]string) bool { return e["amount_spent"] != formatEuros(returnFee) })
	if len(fees) != count {
		q.t.Errorf("the ledger has %d fees, want %d", len(fees), count)
	}
	out := q.match("--json")
	for _, e := range fees {
		if strings.Contains(out.text, e["effect_id"]) {
			q.t.Errorf("match reports the effect %s, want its return less the fee to agree:\n%s", e["effect_id"], out.text)
		}
	}
}

// ifOldValues matches advice that does not apply if the bank has paid a correction.
var ifOldValues = regexp.MustCompile(`→ only if they show the old .*`)

// checkLostCorrections looks at bills that were paid with their right amounts, although the log has the old ones.
// A clerk who recovered the difference would leave them underpaid.
func (q *fileQuarter) checkLostCorrections(bills []*bill) {
	for _, b := range bills {
		shown := q.show(b)
		for _, out := range []output{shown, q.shell("effectd attention"), q.submitBill(b, b.step, "--replace")} {
			isToRecover := strings.Contains(ifOldValues.ReplaceAllString(out.text, ""), "recover any difference")
			if !out.has("lost correction") || isToRecover || out.has("with its old values") {
				q.t.Errorf("%s is described with:\n%s\nwant a lost correction, and no difference to recover", b, out.text)
			}
		}
		if !ifOldValues.MatchString(shown.text) {
			q.t.Errorf("%s is described with:\n%s\nwant advice for the case that the old amount was paid", b, shown.text)
		}
		q.follow(shown.command("correct"), "UNIT=N", "EUR="+formatEuros(b.Amount))
		q.seen.add("printed: a lost correction")
	}
}
