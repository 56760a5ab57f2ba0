package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

const grantedMember = `"granted":true`

// wantBegin begins a new key as a library would, and checks the reply.
func wantBegin(t *testing.T, data, name, want string) {
	t.Helper()
	node, err := nodefile.Read(data)
	if err != nil {
		t.Error(err)
		return
	}
	key := rand.Text()
	body := fmt.Sprintf(`{"operation":%q,"key":%q,"payload":{"cents":5},"claim":%q}`, name, key, events.DigestBytes([]byte(key)))
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, node.APIURL+"/v1/effect.begin", strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(readFile(t, filepath.Join(data, "token"))))
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Error(err)
		return
	}
	defer response.Body.Close()
	if reply, _ := io.ReadAll(response.Body); !strings.Contains(string(reply), want) {
		t.Errorf("begin %s = %s, want %s", name, reply, want)
	}
}

func TestDevFollowsAProjectIntoProduction(t *testing.T) {
	t.Parallel()
	project := invocation{dir: t.TempDir()}
	below, data := invocation{dir: filepath.Join(project.dir, "src")}, filepath.Join(project.dir, defaultDataDir)
	operations := filepath.Join(data, "operations")
	node := project.start(t, "dev", "--console", anyLoopbackPort)
	below.run(t, "dev", "--console", anyLoopbackPort).wantStderr(t, "another effectd process")

	var calls sync.WaitGroup
	for range 4 {
		calls.Go(func() { wantBegin(t, data, "refund", grantedMember) })
	}
	calls.Wait()

	// Invariant V4: an edit applies to the very next call, and so does undoing it.
	draft := readFile(t, filepath.Join(operations, "refund.yaml"))
	withCost := draft + "cost: {usd_cents: payload.cents}\n"
	writeFileInDir(t, operations, "refund.yaml", withCost)
	wantBegin(t, data, "refund", "effectd task amend default --budget usd_cents=5")
	writeFileInDir(t, operations, "refund.yaml", draft)
	wantBegin(t, data, "refund", grantedMember)

	// Invariant V2, across a restart with a token that does not work.
	node.signalAndWait(t, syscall.SIGTERM)
	writeFileInDir(t, operations, "mine.yaml", "name: pay\nversion: [\n")
	writeFileInDir(t, data, "token", "stale\n")
	node = below.start(t, "dev", "--console", anyLoopbackPort)
	wantBegin(t, data, "pay", "mine.yaml")
	wantBegin(t, data, "mail", grantedMember)

	node.signalAndWait(t, syscall.SIGTERM)
	if err := os.Remove(filepath.Join(operations, "mine.yaml")); err != nil {
		t.Fatal(err)
	}
	below.start(t, "serve", "--listen", anyLoopbackPort, "--console", anyLoopbackPort)
	wantBegin(t, data, "refund", grantedMember)
	wantBegin(t, data, "pay", "adapter: {kind: caller}")
	below.run(t, "list").want(t, 0).wantStdout(t, "mail")
}

func TestTemporaryDevLeavesNothing(t *testing.T) {
	t.Parallel()
	named := filepath.Join(t.TempDir(), "named")
	node := invocation{env: map[string]string{"EFFECTD_DATA": named}}.start(t, "dev", "--temporary", "--json")
	ready := decodeJSON[map[string]any](t, cmdResult{out: node.first + "\n"})
	remote := invocation{env: map[string]string{"EFFECTD_URL": ready["api_url"].(string), "EFFECTD_TOKEN": ready["token"].(string)}}
	remote.run(t, "task", "get", "default", "--json").want(t, 0).wantStdout(t, "1000000000")
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code = %d, want 0\n%s", code, node.errs)
	}
	for _, dir := range []string{named, ready["data"].(string)} {
		if exists(dir) {
			t.Errorf("%s exists, want no ledger to remain", dir)
		}
	}
}
