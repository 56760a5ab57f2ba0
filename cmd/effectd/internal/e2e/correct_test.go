package e2e

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A declined payment is paid again, and a webhook then proves the first one. Every view shows the
// contradiction and the cost until an operator corrects it.
func TestContradictionIsShownAndCorrected(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	first, second := b.pay("first", "a", 402), b.pay("second", "a", 201)
	b.do("list", "--contradicted").want(t, 0).wantStdout(t, "no effects")
	b.notify(first, "paid", "ch_1", "recorded")
	b.wantSpent(10000)

	const open = "failed, contradicted in outcome (open)"
	at := b.get(first).Position.String()
	for _, view := range [][]string{{"get", first}, {"get", first, "--as-of", at}, {"list"}, {"list", "--contradicted", "--as-of", at}, {"history", first}, {"receipt", first}} {
		b.do(view...).want(t, 0).wantStdout(t, open, "USD 50.00")
	}
	b.do("get", first).wantStdout(t, "OPEN: succeeded, reference ch_1; differs in outcome").wantStderr(t, "effectd correct "+first, "effectd acknowledge "+first)
	if r := b.do("list", "--contradicted").want(t, 0).wantStdout(t, first); strings.Contains(r.out, second) {
		t.Errorf("list --contradicted has the uncontradicted effect %s, want only %s:\n%s", second, first, r.out)
	}
	b.do("list", "--csv", "--contradicted").want(t, 0).wantStdout(t, `,5000,0,"outcome",1,0,`)
	b.do("run", "get", "r").want(t, 0).wantStdout(t, "contradicted", "1 effect")
	b.do("report").want(t, 0).wantStderr(t, "effectd list --contradicted")
	b.do("watch", "--from", "1", "--type", "contradicted", "-n", "1").want(t, 0).wantStdout(t, first, "outcome")

	returned := withEvidence("return 1", "correct", first, "--cost", "usd_cents=0", "--data", b.dir)
	if r := effectdWithStdin(t, "no\n", returned...).want(t, 1); !containsInOrder(r.err, "old cost", "USD 50.00", "new cost", "USD 0.00", "closes", "nothing was signed") {
		t.Errorf("want the old cost, the new cost and the contradiction before the prompt:\n%s", r.err)
	}
	b.wantSpent(10000)
	effectdWithStdin(t, "yes\n", returned...).want(t, 0).wantStdout(t, "(closed), corrected", "correction 1", "return 1")
	effectd(t, returned...).want(t, 0).wantStdout(t, "repeat")
	b.notify(first, "paid", "ch_1", "ignored")
	b.wantSpent(5000)
	b.do("list", "--contradicted").want(t, 0).wantStdout(t, "no effects")
	b.do("history", first).want(t, 0).wantStdout(t, "corrected", "cost now")

	// Repeating the first command does not undo a later correction.
	b.do(withEvidence("fee 2", "correct", first, "--cost", "usd_cents=31")...).want(t, 1).wantStderr(t, "nothing was signed")
	b.do(withEvidence("fee 2", "correct", "--yes", first, "--cost", "usd_cents=30")...).want(t, 0).wantStdout(t, "correction 2")
	effectd(t, returned...).want(t, 1).wantStderr(t, "revision_mismatch", "correction 1", "new --reference")
	b.wantSpent(5030)
	b.close(1)
}

// Both attempts of a step were charged, and a webhook names the charge that the ledger does not have.
func TestOtherReferenceIsAcknowledged(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	b.pay("s", "a", 429)
	paid := b.pay("s", "a", 201, "--retry")
	b.notify(paid, "paid", "ch_1", "recorded")
	b.do("get", paid).want(t, 0).wantStdout(t, "OPEN: succeeded, reference ch_1; differs in provider reference")
	b.wantSpent(5000)
	b.do("acknowledge", paid, "--reason", "credit note 7").want(t, 0).wantStdout(t, "(closed)", "credit note 7")
	b.do("list", "--contradicted").want(t, 0).wantStdout(t, "no effects")

	// A correction is not recorded if a contradiction arrives during the prompt.
	answer, answers := io.Pipe()
	defer answers.Close()
	prompt := invocation{}.startInBackground(t, answer, nopWriteCloser{io.Discard}, withEvidence("1", "correct", paid, "--cost", "usd_cents=10", "--data", b.dir)...)
	eventually(t, "the command prompts", func() bool { return strings.Contains(prompt.errs.String(), "Sign this?") })
	b.notify(paid, "paid", "ch_9", "recorded")
	if _, err := io.WriteString(answers, "yes\n"); err != nil {
		t.Fatal(err)
	}
	cmdResult{code: prompt.wait(t), err: prompt.errs.String()}.want(t, 1).wantStderr(t, "has changed since it was reviewed")
	b.do("list", "--contradicted").want(t, 0).wantStdout(t, paid)
	b.close(1)
}

// A release that later evidence has undone is not reported as a repeat, even after the alarm is closed.
func TestOldReleaseOfRetakenKeyIsRefused(t *testing.T) {
	t.Parallel()
	b := openBooks(t, `    - {when: request.json.type == "matched" && payload.memo == request.json.id, outcome: succeeded}
payload: protected
`+uniqueInvoice, "")
	id := b.pay("first", "a", 500)
	b.do(withEvidence("1", "settle", id, "--outcome", "failed")...).want(t, 0)
	release := func(reference string) cmdResult {
		return b.do(withEvidence(reference, "correct", "--yes", id, "--cost", "usd_cents=0", "--release-key")...)
	}
	release("2").want(t, 0)
	release("2").want(t, 0).wantStdout(t, "repeat")
	b.do("payload", "shred", id).want(t, 0)
	b.notify(id, "matched", "memo", "recorded")
	b.do("acknowledge", id, "--reason", "not on the statement").want(t, 0)
	b.do(payArgs("second", "a")...).want(t, 1).wantStderr(t, "duplicate_effect")

	release("2").want(t, 1).wantStderr(t, "revision_mismatch", "correction 1", "new --reference")
	release("3").want(t, 0)
	b.pay("third", "a", 201)
	b.close(1)
}

// A job that failed at a cost keeps its key after a correction to zero, and the hints say so.
func TestHintsNameKeyOfCorrectedJob(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	charged, free := b.pay("a1", "a", 202), b.pay("b1", "b", 202)
	b.do(withEvidence("1", "settle", charged, "--outcome", "failed")...).want(t, 0)
	b.do(withEvidence("2", "correct", "--yes", charged, "--cost", "usd_cents=0")...).want(t, 0).wantStderr(t, "until an operator releases it", "--release-key")
	b.do(payArgs("a2", "a")...).want(t, 1).wantStderr(t, "duplicate_effect", "--release-key")
	b.notify(free, "returned", "", "recorded")
	if r := b.do(withEvidence("3", "correct", "--yes", free, "--cost", "usd_cents=0")...).want(t, 0); strings.Contains(r.err, "--release-key") {
		t.Errorf("the hint is %q, want no mention of a key that is already released", r.err)
	}
	b.pay("b2", "b", 201)
	b.close(1)
}

func TestFailureOfCorrectedJobNeedsItsCost(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	id := b.pay("first", "a", 202)
	b.do(withEvidence("1", "correct", "--yes", id, "--cost", "usd_cents=0")...).want(t, 0)
	if r := b.do("attention"); !strings.Contains(r.out, "--cost UNIT=N --outcome OUTCOME") {
		t.Errorf("attention prints %q, want a settlement with a cost", r.out)
	}
	r := b.do(withEvidence("2", "settle", id, "--outcome", "failed")...).want(t, 1).wantStderr(t, "invalid_request", "--cost UNIT=N")
	if strings.Contains(r.err, "is released") {
		t.Errorf("the refusal is %q, want no forecast of a released key", r.err)
	}
	b.do(payArgs("second", "a")...).want(t, 1).wantStderr(t, "duplicate_effect")
	b.do(withEvidence("2", "settle", "--yes", id, "--outcome", "failed", "--cost", "usd_cents=0")...).want(t, 0)
	b.pay("third", "a", 201)
	b.close(1)
}

// The command that get suggests for a late job ends the job.
func TestHintFinishesLateJob(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	b := openBooks(t, `    - {when: request.json.type == "queued", outcome: succeeded, means: accepted, provider_ref: request.json.id}`, "")
	id := b.pay("s", "a", 500)
	b.do(withEvidence("1", "settle", id, "--outcome", "succeeded")...).want(t, 0)
	b.notify(id, "queued", "job_1", "recorded")
	b.do("get", id).want(t, 0).wantStderr(t, "effectd correct "+id+" --job-finished --source TEXT --reference TEXT")
	b.do(withEvidence("2", "correct", "--yes", id, "--job-finished")...).want(t, 0)
	if r := b.do("get", id).want(t, 0); b.get(id).LateJob || strings.Contains(r.err, "--job-finished") {
		t.Errorf("the job is still reported as running, want it finished:\n%s%s", r.out, r.err)
	}
	b.wantSpent(5000)
	b.close(0)
}

type nopWriteCloser struct{ io.Writer }

func (nopWriteCloser) Close() error { return nil }

func TestSettlementStatesCostAndKey(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")

	// Without --cost, a failure is charged in full and keeps its key, until it is corrected.
	full := b.pay("a1", "a", 500)
	b.do(withEvidence("1", "correct", "--yes", full, "--cost", "usd_cents=0")...).want(t, 1).wantStderr(t, "illegal_transition", "effectd settle "+full)
	effectdWithStdin(t, "no\n", withEvidence("1", "settle", full, "--outcome", "failed", "--data", b.dir)...).want(t, 0).
		wantStderr(t, "USD 50.00 (the maximum cost)", "a stays held", "effectd correct "+full)
	b.do(withEvidence("1", "settle", "--yes", full, "--outcome", "failed", "--cost", "usd_cents=0")...).want(t, 1).wantStderr(t, "effectd correct")
	b.wantSpent(5000)
	b.do(payArgs("a2", "a")...).want(t, 1).wantStderr(t, "duplicate_effect", "--release-key")
	b.do(withEvidence("1", "correct", "--yes", full, "--cost", "usd_cents=5000", "--release-key")...).want(t, 1).wantStderr(t, "cannot be released", "release_key")
	b.do(withEvidence("1", "correct", "--yes", full, "--cost", "usd_cent=0")...).want(t, 1).wantStderr(t, "cost.usd_cent")
	b.do(withEvidence("1", "correct", "--yes", full, "--cost", "usd_cents=0", "--release-key")...).want(t, 0).wantStdout(t, "business key released")
	b.pay("a3", "a", 201)
	b.wantSpent(5000)

	// A lower cost is signed, and a failure at no cost releases the key.
	free := withEvidence("2", "settle", b.pay("b1", "b", 500), "--outcome", "failed", "--cost", "usd_cents=0", "--data", b.dir)
	effectdWithStdin(t, "no\n", free...).want(t, 1).wantStderr(t, "USD 0.00", "b is released", "nothing was signed")
	effectdWithStdin(t, "yes\n", free...).want(t, 0)
	b.pay("b2", "b", 201)
	b.wantSpent(10000)

	found := b.pay("c1", "c", 500)
	b.do(withEvidence("3", "settle", "--yes", found, "--outcome", "succeeded", "--cost", "usd_cents=4000", "--provider-ref", "ch_77")...).want(t, 0).wantStdout(t, "ch_77")
	b.notify(found, "paid", "ch_77", "ignored")
	b.wantSpent(14000)

	// A job that fails at no cost returns its charge, whether the service or an operator reports it.
	job := b.pay("d1", "d", 202)
	b.notify(job, "returned", "", "recorded")
	b.do("get", job).want(t, 0).wantStdout(t, "released USD 50.00", "first settled at USD 50.00")
	job = b.pay("d2", "d", 202)
	b.do(withEvidence("4", "settle", "--yes", job, "--outcome", "failed", "--cost", "usd_cents=0")...).want(t, 0).wantStderr(t, "instead of USD 50.00", "d is released")
	b.pay("d3", "d", 201)
	b.wantSpent(19000)
	b.close(3)
}

// The default policy of an earlier release does not grant the action "correct". The change that the
// hint describes is enough. Settling needs neither that action nor "observe".
func TestCorrectionNamesMissingPolicyAction(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	b := openBooks(t, "", "")
	replace := func(old, with string) {
		editFile(t, filepath.Join(b.dir, "policy.cedar"), func(text string) string { return strings.Replace(text, old, with, 1) })
		b.do("policy", "apply").want(t, 0)
	}
	id := b.pay("s", "a", 500)
	replace(`Action::"correct", Action::"acknowledge", Action::"observe"]`, `Action::"acknowledge"]`)
	b.do(withEvidence("1", "settle", id, "--outcome", "succeeded")...).want(t, 0)
	replace(`Action::"acknowledge"]`, `Action::"acknowledge", Action::"observe"]`)
	correct := withEvidence("2", "correct", "--yes", id, "--cost", "usd_cents=0")
	b.do(correct...).want(t, 1).wantStderr(t, "policy_denied", `add Action::"correct"`, "operators-oversee", "effectd policy apply")
	replace(`Action::"observe"]`, `Action::"observe", Action::"correct"]`)
	b.do(correct...).want(t, 0)
	b.wantSpent(0)
	b.close(0)
}

func TestUnappliedEvidenceIsAcknowledged(t *testing.T) {
	t.Parallel()
	b := openBooks(t, `    - {when: request.json.type == "matched" && payload.memo == request.json.id, outcome: succeeded}
payload: protected`, "")
	id := b.pay("s", "a", 402)
	b.do("payload", "shred", id).want(t, 0)
	b.notify(id, "matched", "memo", "recorded")
	b.do("get", id).want(t, 0).wantStdout(t, "evidence not applied", "because the payload was shredded").wantStderr(t, "effectd acknowledge "+id)
	b.do("acknowledge", id, "--reason", "not on the statement").want(t, 0)
	if x := b.get(id); x.Unapplied != nil {
		t.Errorf("unapplied = %+v, want no warning after the acknowledgement", x.Unapplied)
	}
	b.close(0)
}

// A settlement is not recorded if evidence arrives while the operator reads its statement.
func TestSettlePromptRefusesStaleReview(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	lost := b.pay("s", "a", 500)
	answer, answers := io.Pipe()
	defer answers.Close()
	prompt := invocation{}.startInBackground(t, answer, nopWriteCloser{io.Discard}, withEvidence("1", "settle", lost, "--outcome", "no_effect", "--data", b.dir)...)
	eventually(t, "the command prompts", func() bool { return strings.Contains(prompt.errs.String(), "Sign this?") })
	b.notify(lost, "paid", "ch_1", "recorded")
	if _, err := io.WriteString(answers, "yes\n"); err != nil {
		t.Fatal(err)
	}
	cmdResult{code: prompt.wait(t), err: prompt.errs.String()}.want(t, 1).wantStderr(t, "has changed since it was reviewed", "effectd history "+lost)
	b.wantSpent(5000)
}

func TestNameOfRetriedStepSelectsLatestAttempt(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	b.pay("s", "a", 429)
	latest := b.pay("s", "a", 500, "--retry")
	b.do("revoke", "--run-id", "r", "--step", "s", "--reason", "stop").want(t, int(cli.ExitUnknown)).wantStderr(t, "too_late", latest)
	for _, command := range [][]string{{"acknowledge", "--reason", "seen"}, withEvidence("1", "settle", "--outcome", "succeeded"),
		withEvidence("2", "correct", "--cost", "usd_cents=3000", "--yes")} {
		b.do(append(command, "--run-id", "r", "--step", "s")...).want(t, 0).wantStderr(t, "concerns the latest, "+latest)
	}
	b.wantSpent(3000)
}
