package dispatcher

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher/execcall"
	"github.com/effectd/effectd/events"
)

// A program receives its secrets, but they do not leak through the result or through truncated
// stderr output (invariant D9).
func TestProgramSecretsDoNotLeak(t *testing.T) {
	script := fmt.Sprintf("#!/bin/sh\nprintf '%%s has %%d bytes' \"$KEY\" ${#KEY}\nprintf '%%s%%%ds' \"$KEY\" . >&2\n", execcall.MaxStderr-6)
	program := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	c := rehearsal.Contract(fmt.Sprintf(`name: run
version: 1
input: {type: object}
resource: runs
secrets: [KEY]
adapter: {kind: exec, argv: [%q], sha256: %q, secrets_in: env}
outcomes:
  - {when: response.status == 0, outcome: succeeded, result: response.text}
`, program, events.DigestBytes([]byte(script))))
	payload, _ := operation.ParsePayload([]byte(`{}`))
	shot, err := Exec{Now: time.Now, Owner: "secretstest"}.Render(Send{Contract: c, Payload: payload, Secret: operation.Held{"KEY": "open-sesame"}.Value})
	if err != nil {
		t.Fatal(err)
	}
	x := shot.(exchangeShot).exchange(t.Context(), time.Now().Add(time.Minute))
	if got := string(x.Result.Evidence.Result); got != `"[secret KEY] has 11 bytes"` {
		t.Fatalf("result %s: %s", got, x.Result.Evidence.Detail)
	}
	if got := strings.TrimSpace(x.Answer.Headers["stderr"]); got != "." {
		t.Errorf("stderr %q", got)
	}
}
