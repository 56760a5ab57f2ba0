package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

const refundsNeedApproval = `
permit(principal in Role::"producer", action == Action::"request_approval", resource);
forbid(principal, action == Action::"commit", resource == Operation::"refund");
`

// The shipped refund refuses with its owner's message through every interface, before anybody is
// asked to approve it.
func TestRefundConditions(t *testing.T) {
	t.Parallel()
	var refunds atomic.Int32
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if strings.Contains(r.URL.Path, "refunds") {
			refunds.Add(1)
		} else if strings.Contains(string(body), "broke") {
			w.WriteHeader(http.StatusPaymentRequired)
			return
		}
		_, _ = io.WriteString(w, `{"id":"ch_1","status":"succeeded","amount":500}`)
	})
	dir := newLedgerDir(t)
	if err := os.MkdirAll(filepath.Join(dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "secrets/PAYMENTS_KEY", "secret")
	for _, name := range []string{"card-payment", "refund"} {
		writeFileInDir(t, dir, "operations/"+name+".yaml", strings.ReplaceAll(contractText(t, name), "https://payments.example", service.URL))
	}
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string { return text + refundsNeedApproval })
	api := decodeJSON[embedded.Ready](t, cmdResult{out: serve(t, dir).first + "\n"}).APIURL
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "bills", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	pay := func(customer string) events.EffectID {
		return decodeJSON[wire.Effect](t, do("submit", "-t", "bills", "-o", "card-payment", "--wait", "terminal", "--json",
			`{"customer":"`+customer+`","amount":500}`)).EffectID
	}
	paid, declined := pay("erin"), pay("broke")
	refund := func(verb string, charge events.EffectID, amount int, more ...string) []string {
		return append([]string{verb, "-t", "bills", "-o", "refund", "--run-id", "r", "--step", "s", fmt.Sprintf(`{"charge":%q,"amount":%d}`, charge, amount)}, more...)
	}
	token := writeFileInDir(t, t.TempDir(), "token", issueToken(t, dir, "producer").Token)
	agent := connectAgent(t, dir, "--run-id", "r", "--profile", "ordinary")

	for message, c := range map[string]struct {
		charge events.EffectID
		amount int
	}{"A refund cannot be larger than its payment.": {paid, 501}, "Only a successful payment can be refunded.": {declined, 1}} {
		do(refund("submit", c.charge, c.amount)...).want(t, 1).wantStderr(t, "condition_unmet: "+message, "the same --step")
		do(refund("prepare", c.charge, c.amount)...).want(t, 1).wantStderr(t, "condition_unmet: "+message)
		effectd(t, refund("submit", c.charge, c.amount, "--api-url", api, "--api-token-file", token)...).want(t, 1).wantStderr(t, "condition_unmet: "+message)
		r := agent.call(t, "refund", map[string]any{"step": "s", "payload": map[string]any{"charge": c.charge, "amount": c.amount}})
		if r.wantText(t, message, "same step"); !r.isError || r.Code != wire.ConditionUnmet {
			t.Errorf("the tool returned the code %q, error = %v; want the error condition_unmet", r.Code, r.isError)
		}
	}
	do(refund("submit", paid, 502, "--queue")...).want(t, 0)
	eventually(t, "the queued refund is denied with the owner's message", func() bool {
		for line := range strings.Lines(do("denials", "--json").out) {
			if strings.Contains(line, `"request_seq"`) && strings.Contains(line, "A refund cannot be larger") {
				return true
			}
		}
		return false
	})
	if out := do("pending", "--json").want(t, 0).out; strings.Contains(out, "effect_id") {
		t.Errorf("pending = %s, want no effect", out)
	}

	// The step is still free. Its producer is waiting for the approval when the payment is corrected.
	waiting := invocation{}.startInBackground(t, strings.NewReader(""), nopWriteCloser{io.Discard},
		refund("submit", paid, 500, "--wait", "terminal", "--timeout", "5m", "--data", dir)...)
	eventually(t, "the refund waits for approval", func() bool { return strings.Contains(do("pending", "--json").out, "effect_id") })
	do(withEvidence("return 1", "correct", "--yes", string(paid), "--cost", "usd_cents=0")...).want(t, 0)
	cmdResult{code: waiting.wait(t), err: waiting.errs.String()}.want(t, 1).wantStderr(t, "condition_unmet", "contradicted or corrected")
	if n := refunds.Load(); n != 0 {
		t.Errorf("the service received %d refunds, want 0", n)
	}
	do("verify").want(t, 0)
}

// A producer that knows only its first attempt gets the result and the response of the node's retry, and
// is told which effect to refund.
func TestProducerKnowsOnlyFirstAttempt(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			http.Error(w, "slow down", http.StatusTooManyRequests)
			return
		}
		_, _ = io.WriteString(w, `{"id":"ch_1","status":"succeeded","amount":500}`)
	})
	dir := newLedgerDir(t)
	if err := os.MkdirAll(filepath.Join(dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "secrets/PAYMENTS_KEY", "secret")
	for _, name := range []string{"card-payment", "refund"} {
		text := strings.ReplaceAll(contractText(t, name), "https://payments.example", service.URL)
		writeFileInDir(t, dir, "operations/"+name+".yaml", text+"return_response: true\n")
	}
	serve(t, dir)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	idOf := func(args ...string) string {
		return string(decodeJSON[wire.Effect](t, do(append(args, "--run-id", "r", "--step", "s", "--json")...).want(t, 0)).EffectID)
	}
	do("task", "open", "bills", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	paid := idOf("submit", "-t", "bills", "-o", "card-payment", "--wait", "terminal", `{"customer":"erin","amount":500}`)
	first := idOf("get")
	if awaited := idOf("get", "--wait", "terminal"); awaited != paid || first == paid {
		t.Fatalf("the waits returned %s and %s, want the retry of %s", paid, awaited, first)
	}
	do("response", first, "--as", "producer").want(t, 0).wantStdout(t, "ch_1")
	do("response", first).want(t, 0).wantStdout(t, "slow down")
	do("submit", "-t", "bills", "-o", "refund", `{"charge":"`+first+`","amount":5}`).want(t, 1).wantStderr(t, "condition_unmet", paid)
	do("submit", "-t", "bills", "-o", "refund", `{"charge":"`+paid+`","amount":5}`).want(t, 0)
}
