//go:build system || soak

package servicetest

import (
	"encoding/json/v2"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// readPaymentRunContract returns the operation of the guide to a payment run, for another bank and key.
func readPaymentRunContract(t *testing.T, url, supplierColumn string) string {
	guide := string(must(os.ReadFile("../../../../docs/guides/payment-run.md"))(t))
	_, text, _ := strings.Cut(guide, "pay.yaml <<'YAML'\n")
	text, _, _ = strings.Cut(text, "YAML\n")
	text = editContract(t, text, "http://127.0.0.1:8099", url)
	return editContract(t, text, `key: "${payload.`+byNumber+"}/", `key: "${payload.`+supplierColumn+"}/")
}

const (
	largePaymentsPolicy = `
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
forbid (principal, action == Action::"commit", resource == Operation::"pay") when { context.payload.amount >= 100000 };
`
	// largeAmount is added to a bill that must stay unsent until the clerk has it approved.
	largeAmount = 200_000
)

// A fileQuarter is a clerk who pays three months' bills from spreadsheets, and makes ordinary mistakes.
type fileQuarter struct {
	*clerk
	kill   func()
	backup string
	bills  []*bill
	month  []*bill // the latest of them
	// Each month has monthSize bills, of which perStory go through each of its stories.
	monthSize, perStory int
}

// 900 invoices are paid with the guide's operation from files that are mistyped, outdated or respelled, and across a
// restore. Some come back. By the bank's record, each is paid once with its right values, although the clerk only
// follows what is printed.
func TestQuarterFromFiles(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	q := startFileQuarter(t, byNumber)

	q.payAfterBadFile()
	q.payRenamedSuppliers()
	q.payAcrossRestore()

	q.judge("repeated: a renamed supplier")
}

// An operation whose key has the supplier's name depends on the questions about respelled rows.
func TestQuarterFromFilesByName(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	q := startFileQuarter(t, byName)

	q.payAfterBadFile()
	q.payRespelledSuppliers()
	q.payAcrossRestore()

	q.judge("questioned: apostrophe", "questioned: accent", "questioned: legal form", "questioned: punctuation", "questioned: a namesake",
		"questioned: a bill that is awaiting approval", "questioned: a bill that is listed twice", "questioned: a bill that is paid in the gap",
		"questioned: a bill that is revoked after the bad file", "questioned: a bill that is dismissed after the bad file",
		"wrong step: refused with the right name", "wrong step: refused with the right name --queue",
		"restore: listed a name with /", "restore: listed a name with %", "restore: listed a name with ü")
}

func startFileQuarter(t *testing.T, supplierColumn string) *fileQuarter {
	seen := &tally{}
	bank := startTransferBank(t, tiertest.Seed(t), seen)
	n := newNode(t, nil, readPaymentRunContract(t, bank.url, supplierColumn))
	q := &fileQuarter{clerk: &clerk{testNode: n, desk: t.TempDir(), bank: bank, seen: seen, supplierColumn: supplierColumn}, backup: filepath.Join(t.TempDir(), "backup"),
		monthSize: tiertest.Pick(0, 40, quarterInvoices/3), perStory: tiertest.Pick(0, 1, ordinarySuppliers)}
	n.env = []string{"EFFECTD_ROOT_KEY=" + strings.Repeat("a", 32)}
	writeFile(t, n.dir, "effectd.yaml", "backup: "+q.backup+"\nbackup_every: 200ms\n")
	writeFile(t, n.dir, "policy.cedar", string(must(os.ReadFile(filepath.Join(n.dir, "policy.cedar")))(t))+largePaymentsPolicy)
	q.kill = n.serve()
	q.mustShell("effectd task open bills --holder producer --expires 30d --budget EUR=10000000 --budget effects=100000")
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the clerk's terminal is in %s, which -artifacts keeps", writeFile(t, t.ArtifactDir(), "terminal.txt", q.transcript.String()))
		}
	})
	return q
}

func (q *fileQuarter) addBill(story string, supplier int, number string, amount int64) *bill {
	b := &bill{transfer: transfer{number, fmt.Sprint("S", supplier), suppliers[supplier].name, formatIBAN(supplier, usualAccount), amount}, supplier: supplier, story: story}
	q.bills, q.month = append(q.bills, b), append(q.month, b)
	return b
}

// addBills takes the ordinary suppliers in turn. Most of a supplier's bills share their amount with another.
func (q *fileQuarter) addBills(story string, count int, surcharge int64) (added []*bill) {
	for range count {
		n := len(q.bills) + 1
		number := fmt.Sprintf([]string{"INV-%d", "2026/%d", "RÉF %d"}[n%3], 1000+n)
		added = append(added, q.addBill(story, n%ordinarySuppliers, number, surcharge+3993+int64(n%5)*1000))
	}
	return added
}

// beginMonth adds the bills that resemble others, but must pass without a question.
func (q *fileQuarter) beginMonth(month int) {
	q.month = nil
	for i := range 4 {
		q.addBill("monthly", landlord, fmt.Sprintf("RENT-2026-%02d", 4*(month-1)+i+1), 85_000)
	}
	const story = "number and amount of another supplier"
	q.addBill(story, mueller, fmt.Sprint("R-", month), 12_000)
	q.addBill(story, moeller, fmt.Sprint("R-", month%3+1), 12_000)
	q.addBill(story, firstWarehouse, fmt.Sprint("R-", month), 12_000)
	q.addBill(story, secondWarehouse, fmt.Sprint("R-", month), 12_000)
}

func (q *fileQuarter) fillMonth() []*bill { return q.addBills("ordinary", q.monthSize-len(q.month), 0) }

func (q *fileQuarter) submitUnquestioned(bills []*bill) {
	for _, r := range q.submitFile(export(bills)) {
		q.t.Errorf("%s was questioned, want it to pass", r.bill)
	}
}

// closeBooks finishes the month, after which the statement must agree with the ledger.
func (q *fileQuarter) closeBooks() {
	q.t.Helper()
	q.finish(q.month)
	if out := q.match(""); out.code != 0 {
		q.t.Errorf("match: exit code %d, want 0\n%s", out.code, out.text)
	}
}

// payAfterBadFile is January. An export with spaces in every IBAN stops the unsent payments.
func (q *fileQuarter) payAfterBadFile() {
	q.beginMonth(1)
	q.addBill("namesake", weberTrader, "W-7", 5000)
	q.addBills("stopped while it awaits approval", q.perStory, largeAmount)
	corrected := q.addBills("corrected before the bad file", q.perStory, largeAmount)
	moved := q.addBills("new account in the bad file", q.perStory, largeAmount)
	withdrawn := q.addBills("withdrawn", q.perStory, largeAmount)
	revoked := q.addBills("revoked after the bad file", q.perStory, largeAmount)
	dismissed := q.addBills("dismissed after the bad file", q.perStory, largeAmount)
	respelled := q.addBills("respelled after the bad file", q.perStory, largeAmount)
	misnamed := q.addBills("corrected under a wrong step after the bad file", q.perStory, largeAmount)
	q.fillMonth()
	q.bank.throttleAfter(q.monthSize / 5)
	oldFile := export(q.month)
	q.submitUnquestioned(q.month)
	eventually(q.t, "the bank to throttle", func() bool { return q.seen.count("bank: throttled") > 0 })

	for _, b := range corrected {
		b.Amount -= 500
	}
	q.submitRows(export(q.month), "--replace")
	q.cancel(withdrawn, "withdraw")
	setAccounts(moved, newAccount)
	q.submitRows(mistype(q.month), "--replace")
	q.cancel(revoked, "revoke")
	q.cancel(dismissed, "dismiss --reason 'paid by hand'")
	paid := q.bank.statement()
	for _, b := range q.month {
		switch {
		case q.bank.hasPaid(b):
			q.seen.add("bad file: came too late for a row")
		case b.Amount < largeAmount:
			q.seen.add("bad file: stopped a throttled row")
		}
	}

	q.bank.stopThrottling()
	q.submitRows(oldFile, "--replace")
	q.approveAll()
	q.awaitBank()
	if now := q.bank.statement(); len(now) != len(paid) {
		q.t.Errorf("after an old file with --replace, the bank has paid %+v, want none of the stopped rows", now[len(paid):])
	}

	q.submitRespelled(respell(respelled))
	for _, b := range misnamed {
		q.correctUnderWrongStep(b, b.Invoice, "")
	}
	// The first repair has the right accounts, but lacks the correction of the amounts.
	repair := export(q.month)
	for i, r := range oldFile {
		repair[i].Amount = r.Amount
	}
	q.submitRepairedFile(repair)
	q.submitRepairedFile(export(q.month))
	if unpaid := slices.DeleteFunc(slices.Clone(q.month), func(b *bill) bool { return b.isCancelled || q.bank.hasPaid(b) }); len(unpaid) > 0 {
		q.t.Errorf("the good file has left %d bills unpaid, such as %s, want none", len(unpaid), unpaid[0])
	}
	q.closeBooks()
}

// mistype exports bills with a space in each IBAN, which the operation refuses.
func mistype(bills []*bill) []row {
	rows := export(bills)
	for i, r := range rows {
		rows[i].IBAN = r.IBAN[:4] + " " + r.IBAN[4:]
	}
	return rows
}

// cancel ends the steps of bills that must not be paid, but leaves their rows in the files.
func (q *fileQuarter) cancel(bills []*bill, command string) {
	for _, b := range bills {
		b.isCancelled = true
		q.follow(fmt.Sprintf("effectd %s --run-id suppliers --step %s", command, words.ShellWord(b.step)))
	}
}

// submitRepairedFile follows the hint to go back, and waits for the payments. Each stopped row that is paid then must
// have been listed with its account before the clerk was asked.
func (q *fileQuarter) submitRepairedFile(rows []row) {
	command := q.submitRows(rows, "--replace").command("--replace --revert --")
	q.approveAll()
	q.awaitBank()
	if command == "" {
		return
	}
	before := q.bank.statement()
	listing := q.shell("%s", command)
	q.shell("%s --yes", command)
	q.approveAll()
	q.awaitBank()
	after := q.bank.statement()
	for _, t := range after[len(before):] {
		if !regexp.MustCompile(regexp.QuoteMeta(t.Invoice+`"`) + ".*" + t.IBAN).MatchString(listing.text) {
			q.t.Errorf("--revert has paid %+v, want only the rows that it has listed:\n%s", t, listing.text)
		}
		q.seen.add("printed: --replace --revert")
	}
}

// payRespelledSuppliers is February. Its export comes from another program, and overlaps with January's.
func (q *fileQuarter) payRespelledSuppliers() {
	january := q.month
	q.beginMonth(2)
	q.addBill("namesake", weberCompany, "W-7", 5000)
	lookalikes := q.month
	waiting := q.addBills("awaiting approval", q.perStory, largeAmount)
	misnamed := slices.Concat(q.addBills("corrected under a wrong step while it is throttled", 2*q.perStory, 0),
		q.addBills("corrected under a wrong step while it awaits approval", 2*q.perStory, largeAmount))
	renamed := q.addBills("corrected with a respelled supplier", 2*q.perStory, largeAmount)
	q.bank.throttleAfter(0)
	q.submitUnquestioned(slices.Concat(waiting, misnamed, renamed))
	for i, b := range misnamed {
		q.correctUnderWrongStep(b, []string{b.Invoice, b.Supplier + " " + b.Invoice}[i/2%2], []string{" --queue", ""}[i%2])
	}
	for i, r := range respell(renamed) {
		q.correctRespelled(r, []string{" --queue", ""}[i%2])
	}
	q.bank.stopThrottling()

	declined := q.addDeclined("declined, and respelled with a new account")
	q.submitUnquestioned(declined)
	q.awaitBank()
	setAccounts(declined, newAccount)
	twins := q.addBills("listed twice", q.perStory, 0)
	ordinary := q.fillMonth()
	repeated := slices.DeleteFunc(slices.Clone(january), func(b *bill) bool { return b.story != "ordinary" })
	paidByHand := slices.DeleteFunc(slices.Clone(january), func(b *bill) bool { return !b.isCancelled || b.story == "withdrawn" })
	repeated = slices.Concat(repeated[:min(len(repeated), 9*ordinarySuppliers)], paidByHand)
	q.submitRespelled(slices.Concat(export(lookalikes), export(ordinary), export(twins), respell(twins), respell(waiting), respell(declined),
		respell(repeated)))
	q.closeBooks()
}

// payRenamedSuppliers is February if the key has a number. No comparison of names could relate these to January's.
func (q *fileQuarter) payRenamedSuppliers() {
	repeated := export(slices.DeleteFunc(slices.Clone(q.month), func(b *bill) bool { return b.story != "ordinary" }))
	for i := range repeated {
		repeated[i].Supplier = []string{"The " + repeated[i].Supplier, strings.Replace(repeated[i].Supplier, "e", "a", 1)}[i%2]
		q.seen.add("repeated: a renamed supplier")
	}
	q.beginMonth(2)
	q.fillMonth()
	q.submitFile(slices.Concat(repeated, export(q.month)))
	q.closeBooks()
}

// submitRespelled counts the questions about a file, which are wanted only for its doubtful rows.
func (q *fileQuarter) submitRespelled(rows []row) {
	for _, r := range q.submitFile(rows) {
		spellings := suppliers[r.bill.supplier].respellings
		switch i := slices.IndexFunc(spellings, func(s respelling) bool { return s.name == r.Supplier }); {
		case i >= 0:
			q.seen.add("questioned: " + spellings[i].kind)
			q.seen.add("questioned: a bill that is " + r.bill.story)
		case r.bill.story == "namesake":
			q.seen.add("questioned: a namesake")
		case r.bill.story != "listed twice":
			q.t.Errorf("%s was questioned, want it to pass", r.bill)
		}
	}
}

// respell exports bills with each supplier's other names in turn.
func respell(bills []*bill) []row {
	rows, uses := export(bills), map[int]int{}
	for i, b := range bills {
		spellings := suppliers[b.supplier].respellings
		rows[i].Supplier = spellings[uses[b.supplier]%len(spellings)].name
		uses[b.supplier]++
	}
	return rows
}

// correctUnderWrongStep lowers an amount. The clerk takes the exit code 0 for success.
func (q *fileQuarter) correctUnderWrongStep(b *bill, step, queue string) {
	b.Amount -= 700
	out := q.submitBill(b, step, "--replace"+queue)
	if out.code == 0 {
		b.step = step
		return
	}
	command := out.command("--replace")
	if command == "" {
		q.t.Errorf("the correction of %s under the step %q is refused, want a command for the right step:\n%s", b, step, out.text)
		return
	}
	q.follow(command)
	eventually(q.t, "the correction to be decided", func() bool {
		return !q.shell("effectd get --as producer --run-id suppliers --step %s --wait admitted --timeout 1ms", words.ShellWord(b.step)).has("still in the queue")
	})
	q.seen.add("wrong step: refused with the right name" + queue)
}

// correctRespelled lowers an amount under another name of the supplier, first with a file and then alone.
func (q *fileQuarter) correctRespelled(r row, queue string) {
	b, name := r.bill, r.bill.Supplier
	r.Amount -= 700
	if out := q.submitRows([]row{r}, "--replace"); !out.has("nothing was submitted") || !out.has(b.step) {
		q.t.Errorf("the correction of %s as %q is accepted, want a question about its step:\n%s", b, r.Supplier, out.text)
	}
	b.Supplier = r.Supplier
	q.correctUnderWrongStep(b, r.Supplier+"/"+r.Invoice, queue)
	b.Supplier = name
}

// payAcrossRestore is March. The machine is lost, and its backup lacks the last payments.
func (q *fileQuarter) payAcrossRestore() {
	q.beginMonth(3)
	declined := q.addDeclined("declined before the gap")
	q.addDeclined("declined before the gap, until its account is reopened")
	listed := q.addDeclined("declined before the gap, and listed as sent")
	correctedInGap := q.addDeclined("declined before the gap, and corrected in it")
	returnedLater := q.addBills("returned after the restore", q.perStory, 0)
	returnedLessFee := q.addBills("returned less a fee after the restore", q.perStory, 0)
	returnedBefore := q.addBills("returned before the gap", q.perStory, 0)
	repaidInGap := q.addBills("returned before the gap, and paid again in it", q.perStory, 0)
	q.submitUnquestioned(q.month)
	q.awaitBank()
	q.settleUnknown(q.month)
	q.recordReturns(slices.Concat(returnedBefore, repaidInGap), 0)
	loweredInGap := q.addBills("corrected and paid in the gap", q.perStory, largeAmount)
	approvedInGap := q.addBills("approved in the gap", q.perStory, largeAmount)
	lowered := q.addBills("awaits approval, and is corrected after the restore", q.perStory, largeAmount)
	q.addBills("awaits approval until after the restore", q.perStory, largeAmount)
	q.addBills("throttled at the last backup", q.perStory, 0)
	stopped := q.addBills("stopped by a bad file before the gap", q.perStory, largeAmount)
	revertedInGap := q.addBills("stopped before the gap, and paid in it", q.perStory, largeAmount)
	q.bank.throttleAfter(0)
	q.submitUnquestioned(q.month)
	q.submitRows(mistype(slices.Concat(stopped, revertedInGap)), "--replace")
	lastBackup := q.copyBackup()

	q.bank.stopThrottling()
	q.submitRows(export(revertedInGap), "--replace --revert")
	for _, b := range slices.Concat(approvedInGap, revertedInGap) {
		q.shell("effectd approve --yes --run-id suppliers --step %s", words.ShellWord(b.step))
	}
	declined = append(declined, q.addDeclined("declined in the gap")...)
	listed = append(listed, q.addDeclined("declined in the gap, and listed as sent")...)
	lost := q.addBills("paid in the gap", q.monthSize/4, 0)
	lostAndReturned := q.addBills("paid in the gap, and returned", q.perStory, 0)
	for _, b := range loweredInGap {
		b.Amount -= 10_000
	}
	setAccounts(correctedInGap, newAccount)
	q.submitRows(export(without(q.month, returnedBefore)), "--replace")
	for _, b := range loweredInGap {
		q.shell("effectd approve --yes --run-id suppliers --step %s", words.ShellWord(b.step))
	}
	q.awaitBank()
	for _, b := range slices.Concat(lost, approvedInGap, correctedInGap, revertedInGap, loweredInGap, repaidInGap) {
		if q.bank.hasPaid(b) {
			q.seen.add("gap: " + b.story)
		}
	}

	q.restore(lastBackup, listed)
	setAccounts(slices.Concat(declined, listed), newAccount)
	q.bank.reopenAccounts()
	for _, b := range lowered {
		b.Amount -= 900
	}
	lessFee := q.addBills("returned less a fee", q.perStory, 0)
	q.fillMonth()
	q.submitRepairedFile(export(q.month))
	q.settleUnknown(q.month)
	q.checkLostCorrections(loweredInGap)
	q.wantReported(returnedBefore)
	q.finish(q.month)

	q.recordReturns(returnedLater, 0)
	q.recordReturns(slices.Concat(lessFee, returnedLessFee), returnFee)
	q.returnUnlogged(lostAndReturned)
	q.wantReported(without(q.listUnpaid(), lostAndReturned))
	q.finish(q.month)
	q.wantFees(len(lessFee) + len(returnedLessFee))

	// Once everything is paid, no file may pay anything.
	q.submitRespelled(respell(slices.Concat(lost, declined, listed)))
	q.submitRepairedFile(export(q.bills))
}

func (q *fileQuarter) addDeclined(story string) []*bill {
	bills := q.addBills(story, q.perStory, 0)
	setAccounts(bills, closedAccount)
	return bills
}

func setAccounts(bills []*bill, kind int) {
	for _, b := range bills {
		b.IBAN = formatIBAN(b.supplier, kind)
	}
}

// copyBackup returns a backup that has everything up to now. It kills the node, so that the copy is consistent.
func (q *fileQuarter) copyBackup() (dir string) {
	readStatus := func() (s wire.Status) {
		check(q.t, json.Unmarshal([]byte(q.run("ledger", "status", "--json").stdout), &s))
		return s
	}
	head := readStatus().Position.Seq
	eventually(q.t, "the backup to reach the last entry", func() bool {
		return slices.ContainsFunc(readStatus().Marks, func(m wire.MarkStatus) bool { return m.Name == "backup" && m.Seq >= head })
	})
	q.kill()
	dir = filepath.Join(q.t.TempDir(), "backup")
	check(q.t, os.CopyFS(dir, os.DirFS(q.backup)))
	q.kill = q.serve()
	return dir
}

// restore follows the manual. The list of keys has the statement's payees and references as the bank prints them,
// and by mistake some declined transfers.
func (q *fileQuarter) restore(backup string, listedByMistake []*bill) {
	q.kill()
	check(q.t, os.RemoveAll(q.backup))
	check(q.t, os.Rename(backup, q.backup))
	check(q.t, os.RemoveAll(q.dir))
	q.dir = filepath.Join(q.t.TempDir(), "restored")
	q.mustShell("effectd recover --from %s --accept-loss", words.ShellWord(q.backup))
	q.mustShell("for user in operator producer approver auditor; do effectd user rotate $user || exit; done")
	unblock := q.mustShell("effectd ledger confirm-place --take-backup").command("--already-sent")

	booked := q.bank.statement()
	for _, b := range listedByMistake {
		booked = append(booked, b.transfer)
	}
	for _, b := range q.bills {
		b.isListedAsSent = slices.ContainsFunc(booked, b.owns)
	}
	var keys [][]string
	for _, t := range booked {
		keys = append(keys, []string{q.supplierOf(t) + "/" + t.Invoice})
	}
	for _, b := range q.month {
		for _, sign := range []string{"/", "%", "ü"} {
			if b.story == "paid in the gap" && strings.Contains(b.Supplier, sign) {
				q.seen.add("restore: listed a name with " + sign)
			}
		}
	}
	writeFile(q.t, q.desk, "sent.csv", formatCSV(keys))
	q.follow(unblock, "FILE", "sent.csv")
	q.kill = q.serve()
}

// judge compares the bank's record with the bills. The situations must have occurred, besides the usual ones.
func (q *fileQuarter) judge(situations ...string) {
	q.mustRun("verify")
	for _, b := range q.bills {
		switch paid := q.bank.paymentsOf(b); {
		case b.isCancelled && len(paid) > 0:
			q.t.Errorf("%s was paid with %+v, want no payment", b, paid)
		case !b.isCancelled && (len(paid) != 1 || paid[0].IBAN != b.IBAN || paid[0].Amount != b.Amount):
			q.t.Errorf("%s was paid with %+v, want only %+v", b, paid, b.transfer)
		default:
			q.seen.add("end: " + b.story)
		}
	}
	for _, t := range q.bank.statement() {
		if !slices.ContainsFunc(q.bills, func(b *bill) bool { return b.owns(t) }) {
			q.t.Errorf("the bank has paid %+v, want only the bills", t)
		}
	}
	if len(q.bills) != 3*q.monthSize {
		q.t.Errorf("the quarter has %d bills, want %d", len(q.bills), 3*q.monthSize)
	}
	q.seen.report(q.t, append(situations, "bank: throttled", "bank: declined", "bank: lost response",
		"bad file: stopped a throttled row", "bad file: came too late for a row", "printed: --replace --revert",
		"gap: paid in the gap", "gap: approved in the gap", "gap: declined before the gap, and corrected in it", "gap: stopped before the gap, and paid in it",
		"gap: corrected and paid in the gap", "gap: returned before the gap, and paid again in it",
		"reported: returned less a fee", "reported: returned after the restore", "reported: returned less a fee after the restore",
		"reported: returned before the gap", "reported: paid in the gap, and returned", "printed: a lost correction",
		"printed: retry", "printed: --not-sent", "printed: a new step")...)
}
