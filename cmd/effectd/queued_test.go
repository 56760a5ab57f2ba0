package main

import (
	"strings"
	"testing"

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
