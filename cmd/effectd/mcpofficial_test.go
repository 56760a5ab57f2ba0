package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
)

// runOfficialMCPScript runs a script that uses the official MCP packages, and returns its output.
func runOfficialMCPScript(t *testing.T, script string, args ...string) string {
	t.Helper()
	modules, err := filepath.Abs("../../bin/node_modules")
	if err != nil {
		t.Fatal(err)
	}
	// Use the Node.js binary in bin/node_modules, because the MCP packages may require a newer
	// version than the one installed on the system.
	engines, err := filepath.Glob(filepath.Join(modules, "node-linux-*", "bin", "node"))
	skipUnless(t, err == nil && len(engines) == 1, "node-linux-… in bin")
	file := filepath.Join(modules, filepath.FromSlash(script))
	if strings.HasPrefix(script, "testdata/") {
		file, err = filepath.Abs(script)
		args = append([]string{modules}, args...)
	}
	skipUnless(t, err == nil && exists(file) && exists(filepath.Join(modules, "@modelcontextprotocol/sdk")), script+" in bin")
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	dir := t.TempDir() // for the script's output files
	cmd := exec.CommandContext(ctx, engines[0], append([]string{file}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// Every applicable scenario of the official conformance suite passes.
func TestMCPServerPassesConformanceSuite(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, _ := startAgentLedger(t)
	known, err := filepath.Abs("testdata/mcp-conformance.yaml")
	if err != nil {
		t.Fatal(err)
	}
	out := runOfficialMCPScript(t, "@modelcontextprotocol/conformance/dist/index.js", "server", "--url", startMCPHTTPServer(t, dir, "--open-loopback"), "--expected-failures", known)
	passed := regexp.MustCompile(`(?m)^✓ (\S+):`).FindAllStringSubmatch(out, -1)
	if len(passed) < 8 || !strings.Contains(out, "✓ dns-rebinding-protection") {
		t.Errorf("%d scenarios passed:\n%s", len(passed), out)
	}
}

// Both the official TypeScript client and the MCP Inspector can list the tools and call one of
// them. The clients all submit the same step, and it is charged only once.
func TestOfficialMCPClientsCanCallTools(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, service := startAgentLedger(t)
	const arguments = `{"step":"pay-anna","payload":{"account":"anna","amount":100}}`
	server := []string{effectdBinaryPath(t), "mcp", "--data", dir, "--task", "bills"}
	out := runOfficialMCPScript(t, "testdata/mcp-client.mjs", append([]string{`{"name":"charge","arguments":` + arguments + `}`}, server...)...)
	if lines := strings.Split(out, "\n"); len(lines) < 3 || lines[0] != `["budget","charge","effect_status"]` || !strings.Contains(lines[1], `"repeat":false`) || !strings.Contains(lines[2], `"repeat":true`) {
		t.Errorf("the client: %s", out)
	}
	const inspector = "@modelcontextprotocol/inspector/clients/launcher/build/index.js"
	url := startMCPHTTPServer(t, dir, "--open-loopback")
	http, stdio := []string{"--transport", "http", "--server-url", url}, server
	inspect := func(via []string, era string, args ...string) string {
		return runOfficialMCPScript(t, inspector, slices.Concat([]string{"--cli"}, via, []string{"--protocol-era", era}, args)...)
	}
	// The Inspector is slow to start, so only the soak tier combines every transport with every era.
	eras := []string{"legacy", "modern"}
	for range tiertest.Pick(1, 1, 2) {
		if out := inspect(http, eras[1], "--method", "tools/list", "--strict"); !strings.Contains(out, `"name": "charge"`) {
			t.Errorf("tools in the %s era = %s, want charge", eras[1], out)
		}
		for i, via := range [][]string{stdio, http} {
			out := inspect(via, eras[i], "--method", "tools/call", "--tool-name", "charge", "--tool-arg", "step=pay-anna", "--tool-arg", `payload={"account":"anna","amount":100}`)
			if !strings.Contains(out, `"repeat": true`) {
				t.Errorf("result from %s in the %s era = %s, want a repeat", via, eras[i], out)
			}
		}
		slices.Reverse(eras)
	}
	wantCharged(t, service, "anna", 1)
}
