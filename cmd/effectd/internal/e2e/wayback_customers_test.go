package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const customerTextContract = `
name: text
version: 1
input: {type: object, required: [to], additionalProperties: false, properties: {to: {type: string}}}
resource: phone/${payload.to}
exposes: [to]
timeout: 5m
expires: 24h
keep_trying: true
adapter: {kind: http, method: POST, url: "URL/${payload.to}"}
outcomes: [{when: response.status == 200, outcome: succeeded}]
`

// Version 0.10.0 verifies, serves and restores a ledger with the test of a failing task, and a denial
// at a full quota.
func TestWayBackToRelease10AfterTroubleOfCustomers(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/failing") {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	l := newFormat8Cluster(t)
	dir, release := l.dir, l.release
	writeFileInDir(t, dir, "effectd.yaml", singleReplicaConfig+"limits: {prepared_per_principal: 2}\n")
	writeFileInDir(t, dir, "operations/text.yaml", strings.ReplaceAll(customerTextContract, "URL", service.URL))
	current := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	released := func(args ...string) cmdResult {
		t.Helper()
		return runChildProgram(t, release, append(args, "--data", dir)...)
	}
	submit := func(task string, n int, flag string) []string {
		step := fmt.Sprint(task, n)
		return []string{"submit", flag, "-t", task, "-o", "text", "--run-id", task, "--step", step, `{"to":"` + step + `"}`}
	}

	node := l.serve(testkit.Effectd(t))
	current("task", "open", "texts", "--holder", "producer").want(t, 0)
	for task, limit := range map[string]string{"healthy": "100", "failing": "100", "looping": "1"} {
		current("task", "open", task, "--as", "producer", "--parent", "texts", "--budget", "effects=100", "--limit", "effects="+limit+"/24h").want(t, 0)
	}
	for n := range 3 {
		current(submit("failing", n, "--wait=terminal")...).want(t, 3)
		current(submit("healthy", n, "--wait=terminal")...).want(t, 0)
	}
	for n := range 4 {
		current(submit("looping", n, "--queue")...).want(t, 0)
	}
	current(submit("healthy", 3, "--queue")...).want(t, 0)
	current("get", "--as", "producer", "--run-id", "healthy", "--step", "healthy3", "--wait", "terminal").want(t, 0)
	current("get", "--as", "producer", "--run-id", "looping", "--step", "looping0", "--wait", "terminal").want(t, 0)
	export := filepath.Join(t.TempDir(), "log.jsonl")
	current("export", "--out", export).want(t, 0)
	if !strings.Contains(readFile(t, export), `"resource_test":true`) {
		t.Fatal("the log has no test of a task, want one")
	}
	stopNode(t, node)

	l.verifyWithRelease().want(t, 0)
	node = l.serve(release)
	released("get", "--as", "producer", "--run-id", "looping", "--step", "looping3").want(t, 1).wantStderr(t, "limit_exceeded")
	released("denials").want(t, 0).wantStdout(t, "looping3")
	released(submit("healthy", 4, "--wait=terminal")...).want(t, 0)
	stopNode(t, node)
	l.verifyWithRelease().want(t, 0)
	if n := len(service.Sends()); n != 9 {
		t.Errorf("the service has %d sends, want 9", n)
	}

	restored := t.TempDir()
	for _, name := range []string{"keys", "users.yaml", "policy.cedar", "operations"} {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(restored, name)); err != nil {
			t.Fatal(err)
		}
	}
	runChildProgram(t, release, "recover", "--data", restored, "--export", export, "--accept-loss").want(t, 0)
}
