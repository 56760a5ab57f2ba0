//go:build system || soak

package servicetest

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func wantTexts(t *testing.T, what string, value any, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if got := fmt.Sprint(value); !strings.Contains(got, want) {
			t.Errorf("%s = %.3000s, want it to contain %q", what, got, want)
		}
	}
}

// A project's server is used for edits that depend on each other, from a second checkout, and
// across an upgrade.
func TestWrapInDailyUse(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	programs := t.TempDir()
	install := func(server string) string {
		return writeFile(t, programs, "server.mjs", fmt.Sprintf("await import(%q)", installedPath(t, officialServers+server+"/dist/index.js")))
	}
	p := newWrappedProject(t, fmt.Sprintf(`{"mcpServers": {"files": {"command": "node", "args": [%q, "files"]},
		"rejected": {"command": "touch", "args": ["started"]}}}`, install("filesystem")))
	check(t, os.Mkdir(p.project+"/.claude", 0o700))
	writeFile(t, p.project, ".claude/settings.local.json", `{"disabledMcpjsonServers": ["rejected"]}`)
	wrap := func(file string, flags ...string) string {
		return p.mustRun(append([]string{"wrap", file, "--trust-hints", "--write", "--timeout", "3m"}, flags...)...)
	}
	wantTexts(t, "the report", wrap(p.file), "disabledMcpjsonServers", "Not protected: rejected.", "effectd guard")
	if _, err := os.Stat(p.project + "/started"); err == nil {
		t.Error("the rejected server was started, want it left alone")
	}

	entry, counter := p.entries()["files"], writeFile(t, p.project, "files/counter", "0")
	s := p.connect(entry)
	var edits []string
	for n := range 5 {
		r := s.call("edit_file", fmt.Sprintf(`{"step":"edit-%d","path":"counter","edits":[{"oldText":"%[1]d","newText":"%d"}]}`, n, n+1))
		edits = append(edits, r.Meta.Effectd.EffectID)
	}
	p.mustRun(slices.Concat([]string{"approve", "--yes", "--data", p.dir}, edits)...)
	p.mustRun("get", edits[4], "--wait", "terminal", "--timeout", "3m", "--data", p.dir)
	wantTexts(t, "the file after five edits", p.read(counter), "5")

	second := &wrappedProject{testNode: p.testNode, project: t.TempDir()}
	check(t, os.Mkdir(second.project+"/files", 0o700))
	second.file = writeFile(t, second.project, ".mcp.json", p.read(p.file))
	copied := exec.Command(entry.Command, entry.Args...)
	copied.Dir, copied.Env = second.project, p.env
	out, err := copied.CombinedOutput()
	wantTexts(t, "the entry in a second checkout", fmt.Sprint(err, string(out)), "exit status 1", "run effectd wrap ", second.file+" --write")
	wantTexts(t, "the report with --only", wrap(second.file, "--only", "files"), "Not protected: rejected.")
	wantTexts(t, "its directories", second.connect(second.entries()["files"]).call("list_allowed_directories", `{}`), second.project)

	install("memory")
	wrap(p.file)
	wantTexts(t, "a new tool's result", s.call("read_graph", `{}`), "entities")
	install("filesystem")
	p.mustRun("stop")
	wantTexts(t, "a removed tool's result", s.call("read_graph", `{}`), "does not list", "effectd wrap")
}
