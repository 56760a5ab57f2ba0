package e2e

import (
	"context"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/cmd/effectd/internal/owner"
	"github.com/effectd/effectd/cmd/effectd/internal/probe"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Once an operation version is retired, it does not accept new effects, and any of its effects that
// have not been sent are refused. Trying to retire an unknown version fails without creating
// retired.yaml (specification sections 4, 7).
func TestRetiredVersionRefusesEffects(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	setUpChargeService(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	file := filepath.Join(dir, "retired.yaml")
	do("operation", "retire", "charge", "9").want(t, 1).wantStderr(t, "no node is running")
	node := serve(t, dir)
	do("operation", "retire", "chrage", "1").want(t, 1).wantStderr(t, "operation chrage version 1 is not registered")
	if exists(file) {
		t.Error("the rejected retirement was left in the file")
	}
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	held := decodeJSON[wire.Effect](t, do("prepare", "-t", "shop", "-o", "charge", "--json", `{"account":"a","amount":100}`).want(t, 0))
	for range 2 { // the second call changes nothing
		if r := do("operation", "retire", "charge", "1").want(t, 0); !strings.Contains(r.out, "the running node refuses new effects for this version") {
			t.Error(r.out)
		}
	}
	if e := decodeJSON[wire.Effect](t, do("get", string(held.EffectID), "--json").want(t, 0)); e.State != wire.StateRefused || e.Reason != events.ReasonOperationRetired {
		t.Errorf("%s %s", e.State, e.Reason)
	}
	retired := func() {
		t.Helper()
		do("submit", "-t", "shop", "-o", "charge", `{"account":"a","amount":100}`).want(t, 1).wantStderr(t, "operation_retired")
		if ops := decodeJSON[wire.List[wire.Operation]](t, do("operation", "list", "--json").want(t, 0)); len(ops.Items) != 1 || !ops.Items[0].Retired {
			t.Errorf("%+v", ops.Items)
		}
	}
	retired()
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	contract, err := os.ReadFile(filepath.Join(dir, "operations", "charge.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "operations/next.yaml", strings.Replace(string(contract), "version: 1", "version: 2", 1))
	if r := do("operation", "retire", "charge", "2", "--json").want(t, 0); !strings.Contains(r.out, `"known":false`) {
		t.Error(r.out)
	}
	if err := os.Remove(file); err != nil { // the version stays retired, because the log records it
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "retired.yaml", "retired: [{operation: charge, version: 3}]\n")
	if r := do("doctor"); !strings.Contains(r.out, "operation charge version 3 is not registered") {
		t.Error(r.out)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	node = serve(t, dir)
	do("submit", "-t", "shop", "-o", "charge", `{"account":"a","amount":100}`).want(t, 0)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	do("verify").want(t, 0)
	if n := strings.Count(do("export").want(t, 0).out, `"type":"operation-retired"`); n != 1 {
		t.Errorf("%d retirements in the log", n)
	}
}

// `operation check` works without a ledger. It lists the guarantees that an operation does and does
// not provide, and finds expressions that fail on a valid payload.
func TestOperationCheck(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "pay.yaml")
	writeFileInDir(t, dir, "pay.yaml", payContract)
	writeFileInDir(t, dir, "bad.yaml", strings.Replace(payContract, "type: number", "type: number, minLength: 2", 1))
	writeFileInDir(t, dir, "good.yaml", strings.NewReplacer("100.0)", "100.0 + 0.999)", "{type: string}", "{type: string, minLength: 1}").Replace(payContract))

	r := effectd(t, "operation", "check", filepath.Join(dir, "good.yaml")).want(t, 0)
	if !containsInOrder(r.out, "pay v1", "Guarantees", "finite_cost", "the maximum cost is known", "Not guaranteed", "query", "must be resolved manually", "Tested with") || strings.Contains(r.out, "good.yaml:") {
		t.Error(r.out)
	}
	writeFileInDir(t, dir, "pay.yaml", strings.Replace(payContract, "int(payload.amount * 100.0)", "payload.amount", 1))
	if r := effectd(t, "operation", "check", file).want(t, 1); !containsInOrder(r.out, file+":6:", "cost.usd_cents: the cost is not an integer from 0 to 2^53−1 for a payload with amount 20.5", "round the cost up") {
		t.Error(r.out)
	}
	if r := effectd(t, "operation", "check", filepath.Join(dir, "bad.yaml"), filepath.Join(dir, "good.yaml")).want(t, 1); !containsInOrder(r.out, "bad.yaml:3:", "minLength: this keyword has no effect on values of type number", "pay v1") {
		t.Error(r.out)
	}
	k := decodeJSON[owner.CheckResult](t, effectd(t, "operation", "check", file, "--json").want(t, 1))
	if k.Good || len(k.Promises)+len(k.Lacks) != len(events.Guarantees()) || len(k.Found) != 2 || !k.Found[0].Warning || k.Found[1].Key != "cost.usd_cents" || k.Found[1].Line != 6 {
		t.Errorf("%+v", k)
	}
	brought, err := filepath.Glob(programDir + "/contracts/*.yaml")
	if err != nil || len(brought) == 0 {
		t.Fatal(brought, err)
	}
	if r := effectd(t, append([]string{"operation", "check"}, brought...)...).want(t, 0); strings.Contains(r.out, ".yaml:") {
		t.Error(r.out)
	}
	for _, g := range events.Guarantees() {
		if owner.GuaranteeDescriptions[g][0] == "" || owner.GuaranteeDescriptions[g][1] == "" {
			t.Errorf("guarantee %s has no description", g)
		}
	}
}

func TestOperationCheckReadsReferencedOperations(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const rest = `version: 1, payload: plain, resource: a, cost: {}, adapter: {kind: http, method: POST, url: "https://api.example/"}`
	writeFileInDir(t, dir, "lookup.yaml", `{name: lookup, `+rest+`, input: {type: object}, read_only: true,
  outcomes: [{when: true, outcome: succeeded, result: '{"account": response.json.id}'}]}`)
	writeFileInDir(t, dir, "pay.yaml", `{name: pay, `+rest+`, exposes: [l], input: {type: object, required: [l], properties: {l: {type: string, format: effect-ref}}},
  conditions: [{when: 'references.l.operation == "lookup" && references.l.outcome == "succeeded" && references.l.result.acount == 1'}]}`)
	if r := effectd(t, "operation", "check", filepath.Join(dir, "pay.yaml")).want(t, 0); !containsInOrder(r.out, "pay.yaml:2:", `never has "acount"`, "use one of account") {
		t.Errorf("output = %s, want a warning about the member acount", r.out)
	}
	if r := effectd(t, "operation", "check", filepath.Join(dir, "lookup.yaml")).want(t, 0); strings.Contains(r.out, "resolved manually") {
		t.Errorf("output = %s, want no advice about unknown outcomes for a read", r.out)
	}
}

func TestOperationCheckSuggestsKeepTrying(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{"": true, "keep_trying: true": false, "keep_trying: false": false} {
		dir := t.TempDir()
		writeFileInDir(t, dir, "note.yaml", strings.NewReplacer("ROOT", dir, "keep_trying: true", line).Replace(node.NoteContract))
		out := effectd(t, "operation", "check", filepath.Join(dir, "note.yaml")).want(t, 0).out
		if strings.Contains(out, "keep_trying") != want || strings.Contains(out, "warning") {
			t.Errorf("with %q, the output is %s\nwant no warning, and a suggestion: %t", line, out, want)
		}
	}
}

func TestImportWarnsThatSettingsAreLogged(t *testing.T) {
	t.Parallel()
	effectd(t, "operation", "import", "--mcp-command", "REGION=eu /bin/false", "--out", t.TempDir()).want(t, 1).wantStderr(t, "permanently in its log")
}

// Tools can be imported from an MCP server that is accessed by URL and requires a token. Calls to
// the imported tools succeed until the server changes their schema.
func TestImportMCPURL(t *testing.T) {
	t.Parallel()
	const token = "open-sesame-4711"
	var calls atomic.Int32
	server := sdk.NewServer(&sdk.Implementation{Name: "issues", Version: "1"}, nil)
	setTool := func(field string) {
		tool := &sdk.Tool{Name: "createIssue", InputSchema: jsontext.Value(`{"type":"object","properties":{"` + field + `":{"type":"string"}}}`),
			Annotations: &sdk.ToolAnnotations{ReadOnlyHint: true}}
		server.AddTool(tool, func(_ context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
			text := fmt.Sprintf("issue %d by %s", calls.Add(1), token)
			return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: text}}, IsError: strings.Contains(string(r.Params.Arguments), "fail")}, nil
		})
	}
	setTool("title")
	handler := sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, nil)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			http.Error(w, "", http.StatusUnauthorized)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(service.Close)
	dir := newLedgerDir(t)
	if err := os.MkdirAll(filepath.Join(dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "secrets/ISSUES_TOKEN", token)
	importWith := func(flags ...string) cmdResult {
		return effectd(t, append([]string{"operation", "import", "--json", "--mcp-url", service.URL, "--out", filepath.Join(dir, "operations")}, flags...)...)
	}
	importWith().want(t, 1)
	importWith("--secret", "ISSUES_TOKEN", "--only", "misspelled").want(t, 2)
	importWith("--secret", "ISSUES_TOKEN", "--errors-fail", "misspelled").want(t, 2)
	importWith("--secret", "ISSUES_TOKEN", "--errors-fail", "createIssue", "--prefix", "atomic_").want(t, 0)
	for range 2 {
		report := decodeJSON[owner.ImportReport](t, importWith("--secret", "ISSUES_TOKEN").want(t, 0))
		if len(report.Imported) != 1 || report.Imported[0].ReadOnly || !report.Imported[0].LooksReadOnly {
			t.Fatalf("%+v", report)
		}
	}
	// This import fails because it would overwrite the existing operation file.
	importWith("--secret", "ISSUES_TOKEN", "--read-only", "createIssue").want(t, 1)

	serve(t, dir)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "work", "--holder", "main/producer").want(t, 0)
	submit := func(step string) wire.Effect {
		return decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "work", "-o", "create_issue", "--run-id", "r", "--step", step, "--wait", "terminal", `{"title":"`+step+`"}`))
	}
	first := submit("first")
	if kept := do("response", string(submit("first").EffectID)).want(t, 0).out; first.Outcome != events.OutcomeSucceeded || !strings.Contains(kept, "issue 1 by [secret") {
		t.Errorf("%+v\n%s", first, kept)
	}
	if e := submit("fail"); e.State != wire.StateUnknown {
		t.Errorf("isError: %+v", e)
	}
	setTool("summary")
	if e := submit("changed"); e.Reason != events.ReasonUnsendable || calls.Load() != 2 {
		t.Errorf("after a change of the schema: %d calls, %+v", calls.Load(), e)
	}
	if status := do("ledger", "status", "--json").out; !strings.Contains(status, "input schema of createIssue") {
		t.Error(status)
	}
	setTool("title")
	failed := do("submit", "--json", "-t", "work", "-o", "atomic_create_issue", "--run-id", "r", "--step", "atomic", "--wait", "terminal", `{"title":"fail"}`)
	if e := decodeJSON[wire.Effect](t, failed); e.Outcome != events.OutcomeFailed || e.Advice != wire.AdviceNewStep {
		t.Errorf("with --errors-fail: outcome, advice = %q, %q, want failed, new_step", e.Outcome, e.Advice)
	}
	do("verify").want(t, 0)
}

// createContractDir creates a temporary directory that is laid out like a data directory and
// contains one operation file and one secret.
func createContractDir(t *testing.T, text, secret, value string) (dir, file string) {
	t.Helper()
	dir = t.TempDir()
	for _, name := range []string{"operations", "secrets"} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	writeFileInDir(t, filepath.Join(dir, "secrets"), secret, value)
	return dir, writeFileInDir(t, filepath.Join(dir, "operations"), "operation.yaml", text)
}

func TestOperationRender(t *testing.T) {
	t.Parallel()
	_, file := createContractDir(t, contractText(t, "stripe-refund"), "STRIPE_KEY", "sk_test_real")
	args := []string{"operation", "render", file, "--payload", `{"payment":"01JZ8M6B7C8D9E0F1G2H3J4K5M","amount":5}`}
	r := effectd(t, args...).want(t, 0)
	if !containsInOrder(r.out, "POST https://api.stripe.com/v1/refunds\n", "Bearer [secret STRIPE_KEY]\n", "\n\namount=5&", "payment_intent=PROVIDER_REF") ||
		strings.Contains(r.out, "sk_test_real") {
		t.Error(r.out)
	}
	request := decodeJSON[probe.Request](t, effectd(t, append(args, "--json", "--references", `{"payment":{"provider_ref":"pi_7"}}`)...).want(t, 0))
	if !strings.HasSuffix(request.Body, "payment_intent=pi_7") || request.Headers["Content-Type"] != "application/x-www-form-urlencoded" {
		t.Errorf("%+v", request)
	}
	effectd(t, append(args, "--references", `{"payment":{"provider_ref":"pi_7","cost":{"usd_cents":4}}}`)...).want(t, 1).
		wantStderr(t, "condition_unmet", "A refund cannot be larger than its payment.")
	effectd(t, "operation", "render", file, "--payload", `{"amount":5}`).want(t, 1).wantStderr(t, "--payload", "payment")
	effectd(t, "operation", "render", programDir+"/contracts/s3-delete.yaml", "--payload", `{"key":"a"}`).want(t, 0).wantStdout(t, "If-Match: PRECONDITION")
	effectd(t, "operation", "render", programDir+"/contracts/s3-delete.yaml", "--payload", `{"key":"a/../b"}`).want(t, 1)
}

func TestOperationProbe(t *testing.T) {
	t.Parallel()
	var sent atomic.Int32
	ignoresKeys := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"id": "m%d"}`, sent.Add(1)) }))
	defer ignoresKeys.Close()
	keepsKeys := httptest.NewServer(&idempotentService{responses: map[string]storedResponse{}})
	defer keepsKeys.Close()
	probeOf := func(url string, flags ...string) cmdResult {
		_, file := createContractDir(t, strings.ReplaceAll(confirmedTemplate(t, "email"), "https://mail.example", url), "MAIL_KEY", "secret")
		const payload = `{"to":"erin@example.com","subject":"Hello","text":%q}`
		return effectd(t, append([]string{"operation", "probe", file, "--payload", fmt.Sprintf(payload, "one"), "--other-payload", fmt.Sprintf(payload, "two")}, flags...)...)
	}

	probeOf(ignoresKeys.URL).want(t, 2).wantStderr(t, "--yes", "nothing was sent")
	probeOf(ignoresKeys.URL, "--yes", "--secrets", t.TempDir()).want(t, 1).wantStderr(t, "MAIL_KEY", "nothing was sent")
	if sent.Load() != 0 {
		t.Fatalf("%d requests were sent", sent.Load())
	}
	if r := probeOf(ignoresKeys.URL, "--yes").want(t, 1); strings.Count(r.out, "does not hold") != 3 || strings.Count(r.out, "\n") != 4 {
		t.Error(r.out)
	}
	if r := probeOf(keepsKeys.URL, "--yes").want(t, 0); strings.Count(r.out, " holds ") != 3 || !containsInOrder(r.out, "key_retention", "cannot be told") {
		t.Error(r.out)
	}

	unauthorized := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer unauthorized.Close()
	probeOf(unauthorized.URL, "--yes").want(t, 0).wantStderr(t, "no guarantee could be tested")
}

func TestOperationProbeRequiresReferencesFlag(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a request was sent") }))
	defer service.Close()
	_, file := createContractDir(t, strings.ReplaceAll(contractText(t, "stripe-refund"), "https://api.stripe.com", service.URL), "STRIPE_KEY", "sk_test_1")
	args := []string{"operation", "probe", file, "--yes", "--payload", `{"payment":"01JZ8M6B7C8D9E0F1G2H3J4K5M","amount":5}`}
	const remedy = `--references '{"payment": {"provider_ref": "…"}}'`
	effectd(t, args...).want(t, 1).wantStderr(t, "does not have access to a ledger", remedy)
	effectd(t, append(args, "--references", `{"charge":{"provider_ref":"pi_7"}}`)...).want(t, 1).wantStderr(t, remedy)
}

func TestOperationCheckReadsCertificates(t *testing.T) {
	t.Parallel()
	text := contractText(t, "kubernetes-delete")
	dir, file := createContractDir(t, text, "KUBE_CA", "not a certificate")
	line := strings.Count(text[:strings.Index(text, "\n  tls: ")], "\n") + 2
	effectd(t, "operation", "check", file).want(t, 1).wantStdout(t, fmt.Sprintf("%s:%d:", file, line), "adapter.tls.ca", "KUBE_CA")
	effectd(t, "operation", "check", programDir+"/contracts/kubernetes-delete.yaml", "--data", dir).want(t, 1).wantStdout(t, "adapter.tls.ca")
}
