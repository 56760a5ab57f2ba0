//go:build system || soak

package servicetest

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A toolResult is the result of a tool call to `effectd mcp`.
type toolResult struct {
	Content []struct {
		Text string `json:"text"`
	} `json:"content"`
	Structured struct {
		State    string `json:"state"`
		Outcome  string `json:"outcome"`
		EffectID string `json:"effect_id"`
		Repeat   bool   `json:"repeat"`
	} `json:"structuredContent"`
}

// upstreamText returns the text that the upstream MCP server returned. It skips the first content
// item, which contains effectd's own verdict.
func (r toolResult) upstreamText() (text string) {
	for _, c := range r.Content[1:] {
		text += c.Text
	}
	return text
}

// callToolTwice calls a tool of `effectd mcp` twice through the official TypeScript client. It also
// returns the names of the listed tools.
func (n *testNode) callToolTwice(profile, tool, arguments string) (first, second toolResult, tools string) {
	t := n.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "node", "../e2e/testdata/mcp-client.mjs", installedPath(t, "mcp/node_modules"),
		fmt.Sprintf(`{"name":%q,"arguments":%s}`, tool, arguments),
		testkit.Effectd(t), "mcp", "--data", n.dir, "--task", "work", "--run-id", "run", "--profile", profile).CombinedOutput()
	lines := strings.Split(string(out), "\n")
	if err != nil || len(lines) < 3 || json.Unmarshal([]byte(lines[1]), &first) != nil || json.Unmarshal([]byte(lines[2]), &second) != nil {
		t.Fatalf("%s: %v\n%s", tool, err, out)
	}
	return first, second, lines[0]
}

// awaitFinalResult returns a tool call's final result. If the effect was still in flight, the
// result is fetched with effect_status.
func (n *testNode) awaitFinalResult(r toolResult) toolResult {
	n.t.Helper()
	if r.Structured.State == "admitted" || r.Structured.State == "dispatched" {
		n.runEffectCommand("get", r.Structured.EffectID, "--wait", "terminal", "--timeout", "1m")
		r, _, _ = n.callToolTwice("strict", "effect_status", fmt.Sprintf(`{"effect_id":%q}`, r.Structured.EffectID))
	}
	return r
}

const approvalPolicy = `
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
forbid (principal, action == Action::"commit", resource == Operation::"write_file");
`

func TestOfficialMCPServers(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const servers = "mcp/node_modules/@modelcontextprotocol/server-"
	files, state, nodeJS := t.TempDir(), t.TempDir(), must(exec.LookPath("node"))(t)
	writeFile(t, files, "note.txt", "buy milk")
	n := startNode(t, nil)
	operations := filepath.Join(n.dir, "operations")
	// The server is wrapped in a shell command only so that its process ID can be recorded.
	n.mustRun("operation", "import", "--out", operations, "--read-only", "read_text_file,get_file_info", "--mcp-command",
		fmt.Sprintf(`/bin/sh -c 'echo $$ >> "$0"; exec "$@"' %s/pids %s %s %s`, state, nodeJS, installedPath(t, servers+"filesystem/dist/index.js"), files))
	n.mustRun("operation", "import", "--out", operations, "--read-only", "read_graph", "--mcp-command",
		fmt.Sprintf("MEMORY_FILE_PATH=%s/memory.jsonl %s %s", state, nodeJS, installedPath(t, servers+"memory/dist/index.js")))
	n.mustRun(append([]string{"operation", "check"}, must(filepath.Glob(operations+"/*.yaml"))(t)...)...)
	pinned := string(must(os.ReadFile(operations + "/create_directory.yaml"))(t))
	writeFile(t, operations, "create_directory.yaml", regexp.MustCompile(`schema_sha256: .*`).ReplaceAllString(pinned, "schema_sha256: "+strings.Repeat("a", 64)))
	writeFile(t, n.dir, "policy.cedar", string(must(os.ReadFile(n.dir+"/policy.cedar"))(t))+approvalPolicy)
	n.mustRun("policy", "apply")
	pids := func() []string { return strings.Fields(string(must(os.ReadFile(state + "/pids"))(t))) }

	// Read-only tools are available in the default profile, and each call creates a new effect.
	first, second, tools := n.callToolTwice("strict", "read_text_file", fmt.Sprintf(`{"payload":{"path":"%s/note.txt"}}`, files))
	if tools != `["budget","effect_status","get_file_info","read_graph","read_text_file"]` {
		t.Errorf("the strict profile lists %s", tools)
	}
	first, second = n.awaitFinalResult(first), n.awaitFinalResult(second)
	if first.upstreamText() != "buy milk" || second.upstreamText() != "buy milk" || first.Structured.EffectID == second.Structured.EffectID {
		t.Errorf("reads: %+v, %+v", first, second)
	}
	n.submit("get_file_info", fmt.Sprintf(`{"path":"%s/missing"}`, files)).wantSummary("no_effect")

	// A call to a tool that writes waits for approval. Repeating the call does not repeat the
	// write.
	write := fmt.Sprintf(`{"step":"write","payload":{"path":"%s/new.txt","content":"hello"}}`, files)
	first, _, _ = n.callToolTwice("ordinary", "write_file", write)
	if _, err := os.Stat(files + "/new.txt"); err == nil || first.Structured.State != "prepared" {
		t.Fatalf("before the approval: %+v", first)
	}
	n.awaitSummary(n.runEffectCommand("approve", first.Structured.EffectID, "--yes"), "accepted")
	check(t, os.Remove(files+"/new.txt"))
	first, second, _ = n.callToolTwice("ordinary", "write_file", write)
	if _, err := os.Stat(files + "/new.txt"); err == nil || !strings.Contains(first.upstreamText(), "Successfully wrote") || second.upstreamText() != first.upstreamText() {
		t.Errorf("repeats: %+v, %+v", first, second)
	}

	// If the second call reached the memory server, the server would return an empty list.
	first, second, _ = n.callToolTwice("ordinary", "create_entities", `{"step":"anna","payload":{"entities":[{"name":"Anna","entityType":"person","observations":[]}]}}`)
	if !second.Structured.Repeat || !strings.Contains(n.awaitFinalResult(first).upstreamText(), "Anna") || !strings.Contains(n.awaitFinalResult(second).upstreamText(), "Anna") {
		t.Errorf("memory: %+v, %+v", first, second)
	}
	if graph := n.mustRun("response", string(n.submit("read_graph", `{}`).wantSummary("completed").EffectID)); !strings.Contains(graph, "Anna") {
		t.Errorf("the graph: %s", graph)
	}

	// If the tool's schema has changed, the effect terminates before it is claimed.
	changed := n.submit("create_directory", fmt.Sprintf(`{"path":"%s/dir"}`, files)).wantSummary("no_effect")
	if status := n.run("ledger", "status"); changed.Reason != "unsendable" || !strings.Contains(status.stdout, "input schema of create_directory") {
		t.Errorf("want an unsendable effect, and a status that names the changed schema:\n%s\n%s", changed.text, status.stdout)
	}

	// edit_file blocks when it reads from a FIFO, which lets the test kill the server in the middle
	// of a call.
	fifo := files + "/fifo"
	check(t, syscall.Mkfifo(fifo, 0o600))
	edit := fmt.Sprintf(`{"path":%q,"edits":[]}`, fifo)
	blocked := n.submitStep("edit", "edit_file", edit, "--wait", "admitted")
	hasReader := func() bool {
		f, err := os.OpenFile(fifo, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err == nil {
			t.Cleanup(func() { f.Close() })
		}
		return err == nil
	}
	eventually(t, "the server to open the FIFO", hasReader)
	if len(pids()) != 2 {
		t.Fatalf("want one server for the import, and one for all calls: %v", pids())
	}
	check(t, syscall.Kill(must(strconv.Atoi(pids()[1]))(t), syscall.SIGKILL))
	n.awaitSummary(blocked, "unknown").wantResponseLost()
	_, second, _ = n.callToolTwice("ordinary", "edit_file", `{"step":"edit","retry":true,"payload":`+edit+`}`)
	n.submit("read_text_file", fmt.Sprintf(`{"path":"%s/note.txt"}`, files)).wantSummary("completed")
	if second.Structured.State != "unknown" || hasReader() || len(pids()) != 3 {
		t.Errorf("after the kill: %+v; servers %v", second, pids())
	}
}
