//go:build system || soak

package servicetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestOfficialMCPServerOverHTTP(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	sdk, address := installedPath(t, "mcp/node_modules/@modelcontextprotocol/sdk/dist/esm"), freeAddress()
	startServer(t, newServerCommand(t.TempDir(), must(exec.LookPath("node"))(t), must(filepath.Abs("testdata/mcp-http.mjs"))(t), sdk, address), acceptsConnections(address))
	server := apiClient{base: "http://" + address}
	journal := func() string { return string(server.call(t, 200, "GET", "/journal", "").body) }
	n := startNode(t, nil)
	operations := filepath.Join(n.dir, "operations")
	if out := n.mustRun("operation", "import", "--out", operations, "--mcp-url", server.base+"/mcp"); strings.Count(out, "MCP task") != 1 {
		t.Errorf("the import printed %s, want one note about an MCP task", out)
	}
	hang := string(must(os.ReadFile(operations + "/hang.yaml"))(t))
	writeFile(t, operations, "hang.yaml", timeoutPattern.ReplaceAllString(hang, "")+"\ntimeout: 3s\n")
	n.mustRun("policy", "apply")

	for range 2 {
		n.submit("ping", `{}`).wantSummary("accepted")
	}
	if e := n.submit("research", `{}`).wantSummary("no_effect"); !strings.Contains(e.text, "MCP task") {
		t.Errorf("the effect is %s, want a detail about an MCP task", e.text)
	}
	if got, want := journal(), "deleted ping -32601 ping -32601"; got != want {
		t.Errorf("the server recorded %q, want %q", got, want)
	}
	// On a slow machine, the timeout can pass before the call is sent.
	eventually(t, "a call to time out", func() bool {
		e := n.submit("hang", `{}`)
		if e.summary() == "no_effect" && (e.Reason == "not_sent" || e.Reason == "unsendable") {
			return false
		}
		e.wantSummary("unknown")
		return true
	})
	eventually(t, "the tool to be canceled", func() bool { return strings.HasSuffix(journal(), "hang canceled") })
}

var timeoutPattern = regexp.MustCompile(`(?m)^timeout:.*\n`)
