package e2e

import (
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit"
)

const mailAPI = `openapi: 3.0.0
paths:
  /mails:
    post:
      operationId: send
      parameters: [{in: header, name: Idempotency-Key, schema: {type: string, maxLength: 64}}]
      requestBody:
        content:
          application/json:
            schema: {type: object, properties: {to: {type: string}, text: {type: string}}}
`

func TestImportShowsHowToKeepTextOutOfTheLog(t *testing.T) {
	t.Parallel()
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		if key := r.Header.Get("Idempotency-Key"); key == "" || len(key) > 64 {
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	dir := newLedgerDir(t)
	operations := filepath.Join(dir, "operations")
	command := []string{"operation", "import", "--openapi", writeFileInDir(t, t.TempDir(), "mail.yaml", mailAPI), "--base-url", service.URL, "--out", operations}
	effectd(t, command...).want(t, 0).wantStdout(t, "permanently", "payload: protected", "160 bits")
	effectd(t, append(command, "--json", "--prefix", "private_")...).want(t, 0).wantStderr(t, "permanently", "payload: protected")

	text := readFile(t, filepath.Join(operations, "private_send.yaml"))
	text = strings.Replace(text, "#   payload: protected", "payload: protected", 1)
	writeFileInDir(t, operations, "private_send.yaml", regexp.MustCompile(`(exposes: \[)"?text"?, `).ReplaceAllString(text, "$1"))
	serve(t, dir)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "mail", "--holder", "producer").want(t, 0)
	for operation, text := range map[string]string{"send": "public words", "private_send": "private words"} {
		do("submit", "-t", "mail", "-o", operation, "--run-id", "r", "--step", operation, "--wait", "terminal", `{"to":"ann","text":"`+text+`"}`).want(t, 0)
	}
	if log := do("export").want(t, 0).wantStdout(t, "public words").out; strings.Contains(log, "private words") {
		t.Error("the log has the protected text, want it left out")
	}
}
