package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit"
)

const (
	carefulFile = `name: send
version: 1
input: {type: object, required: [account], additionalProperties: false, properties: {account: {type: string}}}
resource: account/${payload.account}
exposes: [account]
adapter: {kind: http, method: POST, url: "URL/charges"}
outcomes:
  - {when: response.status == 200, outcome: succeeded}
`
	carelessRule = "  - {when: response.status >= 500, outcome: no_effect, retry: true}\n"
	ownersReason = "because: {no_effect_on_server_error: the bank's manual says so}\n"
)

func sendFile(url, version, more string) string {
	return strings.NewReplacer("URL", url, "version: 1", "version: "+version).Replace(carefulFile) + more
}

func TestUnsafeFileIsRefusedEverywhereUntilItsOwnerSaysWhy(t *testing.T) {
	t.Parallel()
	const url = "https://bank.example"
	query := func(rule string) string {
		return "reconcile:\n  settling_window: 1m\n  query: {url: \"" + url + "/?key=${idempotency_key}\"}\n  rules: [" + rule + "]\n"
	}
	dir := newLedgerDir(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	serve(t, dir)
	for _, c := range []struct{ text, says, reason string }{
		{sendFile(url, "1", carelessRule), `response.json.code == "invalid_request"`, "no_effect_on_server_error"},
		{sendFile(url, "2", query("{when: size(response.json.data) > 0, outcome: succeeded}")), "item.key == idempotency_key", "list_without_key"},
		{sendFile(url, "3", query("{when: response.status == 404, outcome: no_effect}")), "no_such_charge", "absence_by_status"},
		{strings.Replace(sendFile(url, "4", ""), "account/${", "account/{", 1), "write ${payload.account}", ""},
		{strings.Replace(sendFile(url, "4", ""), "properties: {", "properties: {code: {}, ", 1), `not exposed: code`, ""},
	} {
		file := writeFileInDir(t, dir, "operations/send.yaml", c.text)
		effectd(t, "operation", "check", file).want(t, 1).wantStdout(t, c.says, c.reason)
		do("policy", "check").want(t, 1).wantStderr(t, file, c.says)
		do("policy", "apply").want(t, 1).wantStderr(t, file, c.says)
		do("doctor").want(t, 1).wantStdout(t, file)
		if c.reason == "" {
			continue
		}
		writeFileInDir(t, dir, "operations/send.yaml", c.text+"because: {"+c.reason+": our own service}\n")
		effectd(t, "operation", "check", file).want(t, 0)
		do("policy", "apply").want(t, 0)
		do("doctor").want(t, 0)
	}
	if log := do("export").want(t, 0).out; strings.Count(log, `"operation-registered"`) != 3 || strings.Count(log, "our own service") != 3 {
		t.Errorf("want only the three versions with a reason in the log:\n%s", log)
	}
}

func TestRefusedFileStopsOnlyANewLedgerFromStarting(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) })
	dir := newLedgerDir(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	old := writeFileInDir(t, dir, "operations/send-1.yaml", sendFile(service.URL, "1", carelessRule))
	do("policy", "apply").want(t, 1).wantStderr(t, old, "no_effect_on_server_error")
	effectd(t, serveArgs(dir, nil)...).want(t, 1).wantStderr(t, old, "no_effect_on_server_error")

	// A newer file makes it a part of the history, at the first start and at every later one.
	writeFileInDir(t, dir, "operations/send-2.yaml", sendFile(service.URL, "2", ""))
	do("policy", "check").want(t, 0).wantStdout(t, old+" is not loaded")
	node := serve(t, dir)
	do("policy", "apply").want(t, 0).wantStderr(t, old+" is not loaded")
	do("doctor").want(t, 0)
	do("task", "open", "shop", "--holder", "producer").want(t, 0)
	stopNode(t, node)

	newest := writeFileInDir(t, dir, "operations/send-3.yaml", sendFile(service.URL, "3", carelessRule))
	serve(t, dir)
	do("ledger", "status").wantStdout(t, newest, "no_effect_on_server_error")
	do("doctor").want(t, 1).wantStdout(t, newest)
	do("submit", "-t", "shop", "-o", "send", "--run-id", "r", "--step", "a", "--wait", "terminal", `{"account":"a"}`).want(t, 0)
	if log := do("export").want(t, 0).out; strings.Count(log, `"operation-registered"`) != 1 || strings.Contains(log, ">= 500") {
		t.Errorf("want only version 2 in the log:\n%s", log)
	}
}

func TestInitRefusesAnUnsafeFileBesideTheOwnersPolicy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "operations"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "policy.cedar", "permit (principal, action, resource);\n")
	writeFileInDir(t, dir, "operations/send.yaml", sendFile("https://bank.example", "1", carelessRule))
	effectd(t, "init", "--data", dir).want(t, 1).wantStderr(t, "no ledger was created", "no_effect_on_server_error")
	writeFileInDir(t, dir, "operations/send.yaml", sendFile("https://bank.example", "1", carelessRule+ownersReason))
	effectd(t, "init", "--data", dir).want(t, 0)
}

// In the ledger of 0.10.0, three files record a failure for a bare 409, and job.yaml lacks `payload`.
func TestUnsafeVersionOfAnEarlierReleaseWorksButFailsTheDoctor(t *testing.T) {
	t.Parallel()
	rooted, data := withRootKey(format4RootKey), filepath.Join(unpackFixture(t, "release10.tgz"), "ledger")
	do := func(args ...string) cmdResult { t.Helper(); return rooted.run(t, append(args, "--data", data)...) }
	file := func(name string) string { return filepath.Join(data, "operations", name+".yaml") }
	wantUnsafe := func(places ...string) {
		t.Helper()
		do("policy", "check").want(t, 0)
		if out := do("doctor").want(t, 1).wantStdout(t, places...).out; strings.Count(out, "but is unsafe") != len(places) {
			t.Errorf("doctor reports other versions than those in %v:\n%s", places, out)
		}
	}
	wantUnsafe(file("pay"), file("gone"), file("lost"), file("job"))
	node := rooted.serve(t, data)
	wantUnsafe(file("pay"), file("gone"), file("lost"), file("job"))
	do("policy", "apply").want(t, 0)
	do("task", "open", "later", "--holder", "producer").want(t, 0)
	rooted.run(t, "once", "job", "after-the-upgrade", "--data", data, "--task", "later", "--", "true").want(t, 0)

	do("operation", "retire", "gone", "1", "--yes").want(t, 0)
	editFile(t, file("job"), func(text string) string {
		return strings.Replace(text, "version: 1", "version: 2", 1) + "payload: protected\n"
	})
	editFile(t, file("lost"), func(text string) string {
		return strings.Replace(text, "version: 1", "version: 2", 1) + ownersReason + "also_accept: [1]\n"
	})
	do("policy", "apply").want(t, 0)
	wantUnsafe(file("pay"), "version 1 of lost")
	stopNode(t, node)
	wantUnsafe(file("pay"), "version 1 of lost")
}
