package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

const retryableChargeContract = `name: charge
version: 1
input: {type: object, required: [account], additionalProperties: false, properties: {account: {type: string}}}
resource: account/${payload.account}
exposes: [account]
cost: {}
adapter: {kind: http, method: POST, url: URL/charges}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed, result: response.json}
  - {when: response.status == 429, outcome: no_effect, retry: true}
  - {when: response.status == 400, outcome: failed}
`

// startLedgerWithScriptedService starts a node that has the task "shop" and the operation "charge".
// The operation's service responds to successive requests with the given HTTP status codes. The
// returned function runs a command against the node, and the returned channel receives the
// idempotency key of each request.
func startLedgerWithScriptedService(t *testing.T, contract string, statuses ...int) (do func(...string) cmdResult, keys <-chan string) {
	t.Helper()
	received := make(chan string, 2*len(statuses))
	var requests atomic.Int64
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		n := int(requests.Add(1))
		if n > len(statuses) {
			t.Errorf("the service received request %d, want %d", n, len(statuses))
			return
		}
		received <- r.Header.Get("Idempotency-Key")
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(statuses[n-1])
		_, _ = fmt.Fprintf(w, `{"request":%d}`, n)
	})
	dir := newLedgerDir(t)
	writeFileInDir(t, dir, "operations/charge.yaml", strings.ReplaceAll(contract, "URL", service.URL))
	serve(t, dir)
	do = func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "shop", "--holder", "main/producer").want(t, 0)
	return do, received
}

func submitStepArgs(more ...string) []string {
	return append([]string{"submit", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "c", "--wait", "terminal", `{"account":"a"}`}, more...)
}

// Each call to `submit --retry` creates at most one new attempt, and the hints that it prints
// always refer to the original step name.
func TestSubmitRetry(t *testing.T) {
	t.Parallel()
	do, keys := startLedgerWithScriptedService(t, retryableChargeContract, 429, 429, 200)
	for _, args := range [][]string{submitStepArgs(), submitStepArgs(), submitStepArgs("--retry")} {
		r := do(args...).want(t, 1).wantStdout(t, "no_effect", "retryable").wantStderr(t, "--retry --run-id r --step c\n")
		if strings.Contains(r.err, "new --step") {
			t.Errorf("the hint suggests a new step: %s", r.err)
		}
	}
	third := decodeJSON[wire.Effect](t, do(submitStepArgs("--retry", "--json")...).want(t, 0))
	if third.RetryNumber != 3 || third.CausalID != "c#3" || third.Repeat || string(third.Result) != `{"request":3}` {
		t.Errorf("third attempt: %+v", third)
	}
	do(submitStepArgs("--retry")...).want(t, 0).wantStdout(t, string(third.EffectID), "retry number", `{"request":3}`, "repeat")
	first := do("get", "--run-id", "r", "--causal-id", "c").want(t, 0).wantStdout(t, "first attempt", string(third.EffectID))
	if first.wantStderr(t, "effectd history --run-id r --step c"); strings.Contains(first.err, "--retry") {
		t.Errorf("the hint suggests retrying a step that succeeded: %s", first.err)
	}
	if a, b, c := <-keys, <-keys, <-keys; a != b || b != c {
		t.Error("the attempts have different idempotency keys")
	}
	do("verify").want(t, 0)

	do(submitStepArgs("--retry", "--queue")...).want(t, 2).wantStderr(t, "--queue")
	do("submit", "--retry", "-t", "shop", "-o", "charge", "--run-id", "r", "{}").want(t, 2).wantStderr(t, "--step")
}

// The hint for an unknown effect suggests all the reconciliation methods that the effect's contract
// declares, and no others.
func TestHintListsDeclaredReconcileMethods(t *testing.T) {
	t.Parallel()
	const method = "--method resubmit_same_key"
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract+"reconcile: {resubmit_same_key: true}\n", 500, 200)
	step := []string{"--run-id", "r", "--causal-id", "c"}
	if r := do(submitStepArgs()...).want(t, 3).wantStderr(t, method); strings.Contains(r.err, "query the service") {
		t.Errorf("the hint suggests a query that the contract lacks: %s", r.err)
	}
	for _, command := range []string{"get", "history", "reconcile"} {
		do(append([]string{command}, step...)...).wantStderr(t, method)
	}
	do("list").wantStderr(t, method)
	do("reconcile", "--all").wantStderr(t, method)
	do(append([]string{"reconcile", "--method", "resubmit_same_key"}, step...)...).want(t, 0)

	do, _ = startLedgerWithScriptedService(t, retryableChargeContract, 500)
	if r := do(submitStepArgs()...).want(t, 3).wantStderr(t, "effectd settle"); strings.Contains(r.err, "effectd reconcile") {
		t.Errorf("the hint suggests a method that the contract lacks: %s", r.err)
	}
}

func TestResponseCommandShowsStoredResponse(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, retryableChargeContract, 400)
	id := string(decodeJSON[wire.Effect](t, do(submitStepArgs("--json")...).want(t, 1)).EffectID)
	do("get", id).want(t, 0).wantStderr(t, "effectd response "+id)
	var r cmdResult
	// Poll for the response. It is stored asynchronously, so that storing it never delays recording
	// the outcome.
	eventually(t, "the response is stored", func() bool {
		r = do("response", "--json", id)
		return !strings.Contains(r.out, string(wire.NoResponse))
	})
	if kept := decodeJSON[wire.Response](t, r.want(t, 0)); kept.Status != 400 || kept.Body != `{"request":1}` || kept.Truncated {
		t.Errorf("kept response = %+v, want the whole first response with status 400", kept)
	}
	do("response", "--run-id", "r", "--causal-id", "c").want(t, 0).wantStdout(t, "400", "application/json", "\n\n{\"request\":1}\n")
	do("response", id, "--as", "producer").want(t, 1)
	do("payload", "shred", id).want(t, 0)
	do("response", id).want(t, 1).wantStderr(t, "no_response", "response_keep")
}

// Commands that load operation files print any warnings about those files.
func TestOperationWarnings(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	writeFileInDir(t, dir, "operations/charge.yaml", strings.Replace(retryableChargeContract, "url: URL/charges",
		`url: "http://127.0.0.1:1/", headers: {Content-Type: text/plain}, body: payload`, 1))
	const warning = "charge.yaml:7:"
	for _, command := range [][]string{{"policy", "check"}, {"doctor"}} {
		effectd(t, append(command, "--data", dir)...).want(t, 0).wantStdout(t, warning, "encoding")
	}
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStderr(t, warning)
	node := serve(t, dir)
	effectd(t, "policy", "apply", "--data", dir).want(t, 0).wantStderr(t, warning)
	if stopNode(t, node); !strings.Contains(node.errs.String(), warning) {
		t.Errorf("the node's log lacks the warning:\n%s", node.errs)
	}
}

// A hint suggests using a new step name only if the effect is proven not to have happened and
// cannot be retried.
func TestHintSuggestsNewStepIfNotRetryable(t *testing.T) {
	t.Parallel()
	do, _ := startLedgerWithScriptedService(t, strings.Replace(retryableChargeContract, ", retry: true", "", 1), 429)
	for _, args := range [][]string{submitStepArgs(), submitStepArgs("--retry")} {
		if r := do(args...).want(t, 1).wantStderr(t, "--replace"); strings.Contains(r.err, "--retry") {
			t.Errorf("the hint suggests a retry that would change nothing: %s", r.err)
		}
	}
}
