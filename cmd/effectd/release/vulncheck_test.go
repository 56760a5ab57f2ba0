package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// newVulnerabilityDatabase returns the setting for a local database, in which one function of the
// standard library is vulnerable.
func newVulnerabilityDatabase(t *testing.T, pkg, function string) string {
	t.Helper()
	dir := t.TempDir()
	writeFile(t, dir, "GO-2099-0001.json", fmt.Sprintf(`{"id": "GO-2099-0001", "modified": "2027-01-01T00:00:00Z", "details": "A test.",
		"database_specific": {"url": "file:///GO-2099-0001"},
		"affected": [{"package": {"name": "stdlib", "ecosystem": "Go"}, "ranges": [{"type": "SEMVER", "events": [{"introduced": "0"}]}],
		"ecosystem_specific": {"imports": [{"path": %q, "symbols": [%q]}]}}]}`, pkg, function))
	return "GOVULNDB=file://" + dir
}

// newHarmlessDatabase has only a vulnerability that no program of these tests imports.
func newHarmlessDatabase(t *testing.T) string {
	t.Helper()
	return newVulnerabilityDatabase(t, "net/rpc/jsonrpc", "Dial")
}

func newUnreachableDatabase(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	t.Cleanup(server.Close)
	return "GOVULNDB=" + server.URL
}

func writeFile(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func withSetting(cmd *exec.Cmd, setting string) *exec.Cmd {
	cmd.Env = append(os.Environ(), setting)
	return cmd
}

// Only an unreachable database has the exit code that the release build tolerates.
func TestVulnerabilityCheck(t *testing.T) {
	tiertest.Soak(t)
	script, err := filepath.Abs("vulncheck")
	if err != nil {
		t.Fatal(err)
	}
	module := t.TempDir()
	writeFile(t, module, "go.mod", "module example\n\ngo 1.27\n")
	writeFile(t, module, "main.go", "package main\n\nimport \"strings\"\n\nfunc main() { println(strings.ToUpper(\"a\")) }\n")
	writeFile(t, module, "main_darwin.go", "package main\n\nimport \"path\"\n\nfunc init() { println(path.Base(\"a\")) }\n")
	for name, c := range map[string]struct {
		database, pkg string
		code          int
		text          string
	}{
		"clean":            {newHarmlessDatabase(t), ".", 0, "No vulnerabilities found"},
		"finding":          {newVulnerabilityDatabase(t, "strings", "ToUpper"), ".", 3, "GO-2099-0001"},
		"finding on macOS": {newVulnerabilityDatabase(t, "path", "Base"), ".", 3, "GO-2099-0001"},
		"unreachable":      {newUnreachableDatabase(t), ".", 69, "NOT checked"},
		"missing package":  {newHarmlessDatabase(t), "./missing", 1, "missing"},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := withSetting(exec.CommandContext(t.Context(), script, c.pkg), c.database)
			cmd.Dir = module
			out, _ := cmd.CombinedOutput()
			if code := cmd.ProcessState.ExitCode(); code != c.code || !strings.Contains(string(out), c.text) {
				t.Errorf("exit code = %d, want %d and %q in:\n%s", code, c.code, c.text, out)
			}
		})
	}
}

func TestVulnerabilityFailsTheReleaseBuild(t *testing.T) {
	tiertest.Soak(t)
	dist := t.TempDir()
	out, err := withSetting(exec.CommandContext(t.Context(), "./build", dist), newVulnerabilityDatabase(t, "os", "Exit")).CombinedOutput()
	if files, _ := os.ReadDir(dist); err == nil || len(files) > 0 || !strings.Contains(string(out), "GO-2099-0001") {
		t.Errorf("error = %v with %d files, want a failure without files that names the finding:\n%s", err, len(files), out)
	}
}
