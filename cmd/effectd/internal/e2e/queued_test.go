package e2e

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/cmd/effectd/internal/queuetest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestGetExplainsPublishedRequest(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	serve(t, dir)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	get := func(args ...string) cmdResult {
		return do(append([]string{"get", "--as", "producer", "--run-id", "r", "--step", "s"}, args...)...)
	}
	do("task", "open", "bills", "-b", "usd_cents=100", "--holder", "producer").want(t, 0)
	do("pause", "--reason", "test").want(t, 0)
	do("submit", "--queue", "-t", "bills", "-o", "misspelled", "--run-id", "r", "--step", "s", "{}").want(t, 0).
		wantStderr(t, "--as main/producer --run-id r --step s --wait terminal")
	get().want(t, 1).wantStderr(t, "the request is in the queue", "--wait terminal")
	if got := decodeJSON[wire.ErrorReply](t, get("--json", "--wait", "terminal", "--timeout", "10ms").want(t, 3)).Error.Request; got == nil || got.State != wire.RequestQueued {
		t.Errorf("request = %+v, want it to be queued", got)
	}
	do("resume").want(t, 0)
	get("--wait", "terminal", "--timeout", waitTimeout.String()).want(t, 1).wantStderr(t, "the request was denied: unknown_operation", "with the same run and step")
	if r := connectAgent(t, dir, "--run-id", "r").call(t, "effect_status", map[string]any{"step": "s"}); !r.isError || r.Code != wire.UnknownOperation {
		t.Errorf("the tool returned the code %q, error = %v; want the error unknown_operation", r.Code, r.isError)
	}
}

// A user who has taken over a name cannot see the effect that has used up a step.
func TestGetDoesNotCallAnotherUsersStepUnsent(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	submit := func(step, payload string, flags ...string) {
		do(append([]string{"submit", "-t", "bills", "-o", "charge", "--run-id", "bills", "--step", step, payload}, flags...)...).want(t, 0)
	}
	get := func(step string) cmdResult {
		return do("get", "--as", "producer", "--run-id", "bills", "--step", step, "--wait", "terminal", "--timeout", waitTimeout.String()).want(t, 1)
	}
	do("task", "open", "bills", "-b", "usd_cents=100", "--holder", "producer").want(t, 0)
	submit("invalid", "{}", "--queue")
	if text := get("invalid").err + do("denials").out; strings.Count(text, "payload: missing") != 2 || strings.Contains(text, "payload: payload") {
		t.Errorf("get and denials printed %q, want each to name the field once", text)
	}
	const payload = `{"account":"alice","amount":5}`
	submit("paid", payload, "--wait", "terminal")
	do("user", "remove", "producer").want(t, 0)
	do("user", "add", "producer", "--role", "producer").want(t, 0)
	for _, again := range []string{payload, `{"account":"alice","amount":6}`} {
		submit("paid", again, "--queue")
		get("paid").wantStderr(t, "the step may have taken effect", "binding_mismatch", "ask an operator")
	}
}

func queueStepArgs(more ...string) []string { return submitStepArgs(append(more, "--queue")...) }

func awaitStepArgs(more ...string) []string {
	return append([]string{"get", "--as", "producer", "--run-id", "r", "--step", "c", "--wait", "terminal", "--timeout", waitTimeout.String()}, more...)
}

// A producer that follows the hints retries through the queue, and learns of a retry that is denied.
func TestQueuedRetry(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract, 429, 429, 200)
	await := func() wire.Effect {
		t.Helper()
		return decodeJSON[wire.Effect](t, do(awaitStepArgs("--json")...).want(t, 1))
	}
	do(queueStepArgs()...).want(t, 0)
	first := string(await().EffectID)
	do(awaitStepArgs()...).want(t, 1).wantStderr(t, "--retry-of "+first)
	do(queueStepArgs("--retry")...).want(t, 2).wantStderr(t, "--retry-of")
	do("submit", "--queue", "--retry-of", first, "-t", "shop", "-o", "charge", "{}").want(t, 2).wantStderr(t, "--step")

	do("submit", "--queue", "--retry-of", first, "-t", "none", "-o", "charge", "--run-id", "r", "--step", "c", `{"account":"a"}`).want(t, 0)
	do(awaitStepArgs()...).want(t, 1).wantStderr(t, "newest request was denied (unknown_task", "with the same run and step")

	do(queueStepArgs("--retry-of", first)...).want(t, 0)
	got := await()
	if got.Request != nil || got.LatestAttempt == "" {
		t.Fatalf("request = %+v, latest attempt = %q, want only a second attempt", got.Request, got.LatestAttempt)
	}
	second := string(got.LatestAttempt)
	do("get", second, "--wait", "terminal", "--timeout", waitTimeout.String()).want(t, 1).wantStderr(t, "--retry-of "+second)
	do(queueStepArgs("--retry-of", first)...).want(t, 0)
	if got := await(); string(got.LatestAttempt) != second {
		t.Fatalf("latest attempt after a second copy = %s, want %s", got.LatestAttempt, second)
	}
	for range 2 { // a direct request has the same meaning
		do(submitStepArgs("--retry-of", second, "--timeout", waitTimeout.String())...).want(t, 0).wantStdout(t, "c#3")
	}
	do("verify").want(t, 0)
}

func TestGetDoesNotReportDeniedRequestAsDone(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract, 200)
	do(queueStepArgs()...).want(t, 0)
	do("submit", "--queue", "-t", "shop", "-o", "charge", "--run-id", "r", "--step", "c", `{"account":"b"}`).want(t, 0)
	do(awaitStepArgs()...).want(t, 1).wantStdout(t, "newest request", "binding_mismatch").wantStderr(t, "only for a different action")
	do("get", "--run-id", "r", "--step", "c").want(t, 0).wantStdout(t, "binding_mismatch")
	do(queueStepArgs()...).want(t, 0)
	do(awaitStepArgs()...).want(t, 0)
}

// pauseAndFillQueue fills the producer's share of the queue, with requests that will be denied once the
// ledger resumes.
func pauseAndFillQueue(t *testing.T, dir string, task events.TaskID) {
	t.Helper()
	effectd(t, "pause", "--reason", "test", "--data", dir).want(t, 0)
	c, err := client.Open(t.Context(), client.Config{Data: dir, User: "producer"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const share = queuetest.ComputedShare
	for n := range share {
		r := wire.PrepareRequest{TaskID: task, Operation: "filler", Payload: events.Raw("{}"), SealedContext: rehearsal.Sealed("filler", "filler")}
		if _, err := c.Queue(t.Context(), wire.SubmitRequest{PrepareRequest: r}); err != nil {
			t.Fatalf("request %d: %v, want room for %d", n+1, err, share)
		}
	}
}

func TestSubmitWaitsWhileQueueIsFull(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	queuetest.UseComputedShare(t, dir)
	setUpChargeService(t, dir)
	serve(t, dir)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	queue := func(step, timeout string) cmdResult {
		return do("submit", "--queue", "-t", "bills", "-o", "charge", "--run-id", "r", "--step", step, "--timeout", timeout, `{"account":"a","amount":1}`)
	}
	do("task", "open", "bills", "-b", "usd_cents=100", "--holder", "producer").want(t, 0)
	pauseAndFillQueue(t, dir, "bills")
	waited := make(chan cmdResult, 1)
	go func() { waited <- queue("patient", waitTimeout.String()) }()
	queue("hasty", "300ms").want(t, 1).wantStderr(t, "the queue is full", "a longer --timeout")
	do("resume").want(t, 0)
	(<-waited).want(t, 0)
}
