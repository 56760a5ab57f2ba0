package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit"
)

const mailAPI = `openapi: 3.0.0
paths:
  /boxes/{box}/mails:
    post:
      operationId: send
      parameters:
        - {in: header, name: Idempotency-Key, schema: {type: string, maxLength: 64}}
        - {in: path, name: box, schema: {type: string}}
        - {in: query, name: code, schema: {type: integer}}
        - {in: header, name: X-Pin, required: true, schema: {type: string}}
      requestBody:
        content:
          application/json:
            schema: {type: object, properties: {text: {type: string}}}
`

// The code is too short to be scrubbed, so the test also shows that no evidence quotes the URL.
func TestImportedFileKeepsOnlyItsResourceInTheLog(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if key := r.Header.Get("Idempotency-Key"); key == "" || len(key) > 64 {
			w.WriteHeader(http.StatusBadRequest)
		}
		if strings.Contains(r.URL.Path, "lost") {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, r.URL.RawQuery, " ", r.Header.Get("X-Pin"), " ", string(body))
	})
	dir := newLedgerDir(t)
	effectd(t, "operation", "import", "--openapi", writeFileInDir(t, t.TempDir(), "mail.yaml", mailAPI), "--base-url", service.URL,
		"--out", filepath.Join(dir, "operations")).want(t, 0).wantStdout(t, "protected", "160 bits", "stay in the log for good: box")
	serve(t, dir)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "mail", "--holder", "producer").want(t, 0)
	for box, code := range map[string]int{"inbox": 0, "lost": 3} {
		do("submit", "-t", "mail", "-o", "send", "--run-id", "r", "--step", box, "--wait", "terminal",
			`{"box":"`+box+`","code":-731942,"X-Pin":"private pin","text":"private words"}`).want(t, code)
	}
	do("response", "--run-id", "r", "--step", "inbox").want(t, 0).wantStdout(t, "code=-731942", "private pin", "private words")
	if log := do("export").want(t, 0).wantStdout(t, "boxes/inbox/mails").out; strings.Contains(log, "private") || strings.Contains(log, "-731942") {
		t.Errorf("the log has a field that the resource does not need, want none:\n%s", log)
	}
	do("verify").want(t, 0)
}

func TestImportRefusesACredentialThatWouldStayInTheLog(t *testing.T) {
	t.Parallel()
	out := filepath.Join(t.TempDir(), "operations")
	r := effectd(t, "operation", "import", "--mcp-command", "SHOP_TOKEN=hunter2 /bin/true", "--out", out).want(t, 2).wantStderr(t, "SHOP_TOKEN", "--secret")
	if _, err := os.Stat(out); err == nil || strings.Contains(r.err, "hunter2") {
		t.Errorf("stderr = %q, error of stat = %v; want neither the value nor a file", r.err, err)
	}
}
