package e2e

import (
	"context"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/effects"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const keepTrying = "keep_trying: true\nexpires: 72h\n"

func TestCorrectionWithTheFirstIDWinsAfterTheNodesRetries(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	k := openScriptedBank(t, keepTrying)
	k.answer(900, http.StatusTooManyRequests)
	first := k.request("a", 900)
	// The node's own delay grows, although the service keeps asking for one second.
	k.awaitOutput("attempt 3 after", "history", "--run-id", "r", "--step", "a").wantFate(t, "underway").wantStdout(t, "with a delay of 2")
	k.submitAmount("a", "a", 600, "--replaces", first, "--wait", "terminal", "--timeout", "5m").want(t, 0).wantFate(t, "done")
	k.do("attention").want(t, 0)
	k.wantPaid(600)
}

func TestEveryViewOfAnEarlierAttemptShowsThatItsStepIsDone(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	first := k.decline("a", 900)
	k.do("retry", "--replace", first, "--yes").want(t, 0)
	k.awaitSuccess("a")
	latest := string(k.get(first).LatestAttempt)

	k.do("get", first).wantFate(t, "done; the latest attempt is number 2, effect "+latest)
	history := strings.TrimSpace(k.do("history", first).want(t, 0).wantFate(t, "done").wantStderr(t, "--run-id r --step a\n").out)
	if last := history[strings.LastIndexByte(history, '\n')+1:]; !strings.Contains(last, "done") || !strings.Contains(last, latest) {
		t.Errorf("history ends with %q, want the step's fate and its latest attempt", last)
	}
	k.do("list").wantStdout(t, "failed, retried (step done)")
	for i, line := range strings.Fields(strings.ReplaceAll(k.do("list", "--csv").want(t, 0).out, " ", "_")) {
		if want := map[bool]string{true: ",fate,unchanged_since", false: `,"done",`}[i == 0]; !strings.HasSuffix(line, want) {
			t.Errorf("CSV line = %q, want it to end with %q", line, want)
		}
	}
}

func TestCorrectionOfAnAttemptInFlight(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "")
	const amounts = "requested USD 9.00, correction asks for USD 6.00"
	paid, release := k.requestAndHold("a", 900)
	r := k.submitAmount("a", "a", 600, "--replace", "--retry", "--timeout", "50ms").want(t, 3).wantStderr(t, "run the same command again")
	if r.out != "" {
		t.Errorf("stdout = %q, want no effect for an undecided correction", r.out)
	}
	release()
	k.submitAmount("a", "a", 600, "--replace", "--timeout", "5m").want(t, 1).wantStderr(t, "performed with its old values", amounts, "needs attention")
	k.do("get", paid).wantFate(t, "done, but its correction came too late").wantStdout(t, amounts).wantStderr(t, "recover any difference separately")
	k.do("history", paid).wantStdout(t, amounts, "superseded by main/producer, correction asks for USD 6.00")
	k.do("list", "--cause", "superseded").want(t, 0).wantStdout(t, amounts)
	k.do("attention").want(t, 1).wantStdout(t, "1 superseded, "+amounts, "recover any difference separately")

	k.answer(800, http.StatusPaymentRequired)
	declined, release := k.requestAndHold("b", 800)
	result := make(chan cmdResult, 1)
	go func() {
		result <- k.submitAmount("b", "b", 500, "--replaces", declined, "--wait", "terminal", "--timeout", "5m")
	}()
	k.awaitOutput("correction asks for USD 5.00", "get", declined)
	release()
	(<-result).want(t, 0).wantFate(t, "done").wantStdout(t, "b#2")
	k.wantPaid(500, 900)
}

func TestCorrectionWithAnOutdatedIDStopsTheCurrentRequest(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "rate: 1/h\n")
	k.request("first", 1, "--wait", "terminal")
	first := k.request("a", 900)
	k.do("pause", "-o", "pay", "--reason", "wrong amounts").want(t, 0)
	second := k.request("a", 800, "--replaces", first)
	k.submitAmount("a", "a", 700, "--replaces", first).want(t, 1).wantStderr(t, "the correction is recorded", "with --replaces "+second)
	k.submitAmount("a", "a", 700, "--replaces", second).want(t, 0).wantStdout(t, "a#3")
}

func TestDirectReturnFollowsAQueuedCorrection(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "rate: 1/h\n")
	k.request("first", 1, "--wait", "terminal")
	first := k.request("a", 900)
	k.do("pause", "--reason", "wrong amounts").want(t, 0)
	k.submitAmount("new", "new", 2, "--queue").want(t, 0) // the correction is behind it
	k.submitAmount("a", "a", 600, "--replaces", first, "--queue").want(t, 0)
	k.submitAmount("a", "a", 900, "--replaces", first).want(t, 0).wantStdout(t, "a#2") // not a repeat, which the correction would follow
}

func TestCorrectionsDuringAPauseWin(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 1)
	k.request("direct", 901)
	k.request("queued", 902)
	k.request("row", 903)
	k.do("pause", "--reason", "wrong amounts").want(t, 0).wantStderr(t, "as they are")
	release()

	k.submitAmount("direct", "direct", 601, "--replace").want(t, 0).wantFate(t, "underway").wantStdout(t, "direct#2")
	k.submitAmount("new", "new", 2).want(t, 1).wantStderr(t, "correct a wrong one before that")
	k.submitAmount("new", "new", 2, "--queue").want(t, 0) // the corrections are behind it
	k.submitAmount("new", "new", 3, "--replace").want(t, 1).wantStderr(t, "nothing was corrected", "pause its operation, and then lift the wider pause")
	k.submitAmount("queued", "queued", 702, "--replace", "--queue").want(t, 0)
	k.submitAmount("queued", "queued", 602, "--replace", "--queue").want(t, 0)
	// The new row exceeds the budget, so the rows are sent one at a time, and its refusal ends the command.
	file := writeFileInDir(t, t.TempDir(), "rows.csv", "invoice,amount\nother,5000.00\nrow,6.03\n")
	k.submitRows(file).want(t, 1).wantStderr(t, "paused")

	k.do("resume").want(t, 0)
	k.awaitOutput("queued#2", "get", "--run-id", "r", "--step", "queued")
	k.awaitSuccess("direct", "new", "queued", "row")
	k.wantPaid(1, 2, 601, 602, 603)
}

func (k *scriptedBank) submitRows(file string, more ...string) cmdResult {
	k.t.Helper()
	return k.do(append([]string{"submit", "--from", file, "-t", "shop", "-o", "pay", "--run-id", "r", "--step-column", "invoice",
		"--money", "amount=USD", "--replace", "--yes"}, more...)...)
}

func TestChangedRowStopsAStepThatIsInFlightOrDone(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, keepTrying)
	k.request("paid", 900, "--wait", "terminal")
	k.answer(800, http.StatusTooManyRequests, http.StatusCreated)
	throttled, release := k.requestAndHold("flying", 800)
	// Neither row has another amount, so only the ledger can tell that they have changed.
	file := writeFileInDir(t, t.TempDir(), "rows.csv", "invoice,amount,memo\npaid,9.00,new\nflying,8.00,new\n")
	k.submitRows(file, "--timeout", "50ms").want(t, 1).wantStdout(t, "the step needs attention", "wait_timeout")
	release()
	k.awaitOutput("2 superseded", "attention")
	k.do("get", throttled).wantFate(t, "not done, and stopped by a correction")
	k.submitRows(file, "--wait", "terminal").want(t, 1).wantStdout(t, "not_replaced")
	k.wantPaid(800, 900)
}

func TestEveryChangedRowStopsWhatAnOperatorCouldSend(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	k.decline("a", 201)
	k.decline("b", 202)
	_, release := k.requestAndHold("first", 1)
	k.request("denied", 900)
	policy := filepath.Join(k.dir, "policy.cedar")
	editFile(t, policy, func(text string) string { return text + forbidLargePayments })
	k.do("policy", "apply").want(t, 0)
	release()
	k.awaitOutput("1 policy_denied", "attention")
	k.do("pause", "--reason", "wrong amounts").want(t, 0)

	// The new row exceeds the budget, so the rows are sent one at a time.
	file := writeFileInDir(t, t.TempDir(), "rows.csv", "invoice,amount\nother,5000.00\na,1.01\nb,1.02\ndenied,1.03\n")
	k.submitRows(file).want(t, 1)
	k.do("attention").want(t, 1).wantStdout(t, "3 superseded")
	k.do("resume").want(t, 0)
	k.submitRows(file, "--wait", "terminal").want(t, 1)
	k.wantPaid(1, 101, 102, 103)
}

func TestDeniedCorrectionStaysReportedAfterARedelivery(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n")
	_, release := k.requestAndHold("first", 1)
	id := k.request("a", 900)
	k.submitAmount("a", "a", 0, "--replace", "--queue").want(t, 0)
	k.awaitOutput("1 denied", "attention")
	k.do("get", "--as", "producer", "--run-id", "r", "--step", "a").wantStderr(t, "same run and step, and with --replace")
	release()
	k.submitAmount("a", "a", 900, "--queue").want(t, 0)
	k.submitAmount("last", "last", 2, "--queue").want(t, 0)
	k.awaitOutput("succeeded", "get", "--run-id", "r", "--step", "last")

	k.do("attention").want(t, 1).wantStdout(t, "1 superseded")
	k.do("list", "--attention").wantStdout(t, "  replace  ")
	k.do("retry", "--replace", id, "--yes").want(t, 1).wantStdout(t, "its producer has corrected it")
	k.submitAmount("a", "a", 900, "--replace").want(t, 1).wantStderr(t, "out of date")
	k.submitAmount("a", "a", 600, "--replaces", id, "--wait", "terminal").want(t, 0)
	k.do("attention").want(t, 0)
	k.wantPaid(1, 2, 600)
}

func TestResumeContinuesOnlyWhileTheNodeReadsTheQueue(t *testing.T) {
	t.Parallel()
	reading, down := &wire.Error{Code: wire.LedgerUnavailable, RetryAfterMS: 1}, &wire.Error{Code: wire.LedgerUnavailable}
	replies, notes := []error{reading, reading, down, nil}, 0
	_, err := effects.ResumeAfterQueue(t.Context(), func(context.Context, wire.PauseRequest) (wire.PauseReply, error) {
		err := replies[0]
		replies = replies[1:]
		return wire.PauseReply{}, err
	}, wire.PauseRequest{}, func() { notes++ })
	if err == nil || len(replies) != 1 || notes != 1 {
		t.Errorf("error = %v after %d requests and %d notes, want the third request's error and one note", err, 4-len(replies), notes)
	}
}
