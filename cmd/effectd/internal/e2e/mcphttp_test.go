package e2e

import (
	"context"
	"encoding/json/v2"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/cmd/effectd/internal/mcpserver"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// startMCPHTTPServer runs "effectd mcp --http" on a free port.
func startMCPHTTPServer(t *testing.T, dir string, args ...string) (url string) {
	t.Helper()
	s := invocation{}.start(t, append([]string{"mcp", "--json", "--data", dir, "--task", "bills", "--http", "127.0.0.1:0"}, args...)...)
	var ready struct {
		URL string `json:"url"`
	}
	if err := json.Unmarshal([]byte(s.first), &ready); err != nil || ready.URL == "" {
		t.Fatalf("%s: %v", s.first, err)
	}
	return ready.URL
}

// A bearerTransport adds a bearer token to each request.
type bearerTransport struct {
	token string
	next  http.RoundTripper
}

func (b bearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.token)
	return b.next.RoundTrip(r)
}

// The HTTP transport accepts clients that present the token. It rejects all other clients, as well
// as cross-origin requests.
func TestMCPOverHTTPRequiresToken(t *testing.T) {
	t.Parallel()
	dir, service := startAgentLedger(t)
	file := filepath.Join(t.TempDir(), "token")
	url := startMCPHTTPServer(t, dir, "--token-file", file)
	token, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	shown := strings.TrimSpace(string(token))
	a := connectAgentOverTransport(t, &sdk.StreamableClientTransport{Endpoint: url, HTTPClient: &http.Client{Transport: bearerTransport{shown, http.DefaultTransport}}})
	for range 2 {
		if r := a.pay(t, "pay-anna", "anna", 100); r.Outcome != events.OutcomeSucceeded {
			t.Errorf("%+v", r)
		}
	}
	wantCharged(t, service, "anna", 1)

	for name, c := range map[string]struct {
		change func(*http.Request)
		want   int
	}{
		"with the token":          {func(*http.Request) {}, http.StatusOK},
		"from a localhost origin": {func(r *http.Request) { r.Header.Set("Origin", "http://localhost:3000") }, http.StatusOK},
		"without a token":         {func(r *http.Request) { r.Header.Del("Authorization") }, http.StatusUnauthorized},
		"with another token":      {func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+shown+"x") }, http.StatusUnauthorized},
		"for another host":        {func(r *http.Request) { r.Host = "evil.example" }, http.StatusForbidden},
		"from a foreign origin":   {func(r *http.Request) { r.Header.Set("Origin", "https://evil.example") }, http.StatusForbidden},
		"from a null origin":      {func(r *http.Request) { r.Header.Set("Origin", "null") }, http.StatusForbidden},
		"from a lookalike origin": {func(r *http.Request) { r.Header.Set("Origin", "https://localhost.evil.example") }, http.StatusForbidden},
	} {
		r, err := http.NewRequest(http.MethodPost, url, strings.NewReader(
			`{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"t","version":"1"}}}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+shown)
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("Accept", "application/json, text/event-stream")
		c.change(r)
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != c.want {
			t.Errorf("%s: %s", name, answer.Status)
		}
	}
}

// findLoopbackAlias returns a host name, other than "localhost", that resolves to a loopback
// address. effectd treats such a name as remote, even though it refers to this machine.
func findLoopbackAlias(t *testing.T) string {
	t.Helper()
	hosts, err := os.ReadFile("/etc/hosts")
	if err != nil {
		t.Skip(err)
	}
	for line := range strings.Lines(string(hosts)) {
		if names := strings.Fields(line); len(names) > 1 && strings.HasPrefix(names[0], "127.") && names[1] != "localhost" {
			return names[1]
		}
	}
	t.Skip("this machine has no loopback name other than localhost")
	return ""
}

// When the MCP server listens on a non-loopback address, it uses TLS with the node's current
// certificate.
func TestAgentIsServedOverTLS(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, ca := newLedgerDir(t), certtest.New(t)
	service := setUpChargeService(t, dir)
	ca.Issue(t, dir, "ledger.test", time.Now().Add(time.Hour))
	writeFileInDir(t, dir, "effectd.yaml", "tls: {cert: server.pem, key: server.key}\n")
	serve(t, dir)
	effectd(t, "task", "open", "bills", "-b", "usd_cents=2000", "--holder", "main/producer", "--data", dir).want(t, 0)
	file := filepath.Join(t.TempDir(), "token")
	url := startMCPHTTPServer(t, dir, "--http", net.JoinHostPort(findLoopbackAlias(t), "0"), "--token-file", file)
	_, port, found := strings.Cut(url, "https://ledger.test:")
	if !found {
		t.Fatal(url)
	}
	token, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	trust, err := natsconn.Settings{CA: ca.File}.TLS(nil)
	if err != nil {
		t.Fatal(err)
	}
	here := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(findLoopbackAlias(t), strings.TrimSuffix(port, mcpserver.Path)))
	}
	way := bearerTransport{strings.TrimSpace(string(token)), &http.Transport{TLSClientConfig: trust, DialContext: here}}
	a := connectAgentOverTransport(t, &sdk.StreamableClientTransport{Endpoint: url, HTTPClient: &http.Client{Transport: way}})
	if r := a.pay(t, "pay-anna", "anna", 100); r.Outcome != events.OutcomeSucceeded {
		t.Errorf("%+v", r)
	}
	wantCharged(t, service, "anna", 1)
}

// With the example configurations from the agent documentation, the MCP server offers the tools
// that the documentation describes.
func TestAgentDocExamplesServeDocumentedTools(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	page, dir := readDocPage(t, "agents.md"), filepath.Join(t.TempDir(), "effectd-data")
	effectd(t, "init", "--data", dir).want(t, 0)
	writeFileInDir(t, dir, "operations/pay-invoice.yaml", regexp.MustCompile(`(?s)<<'YAML'\n(.*?)YAML\n`).FindStringSubmatch(page)[1])
	serve(t, dir)
	effectd(t, "user", "add", "bookkeeper", "--role", "producer", "--data", dir).want(t, 0)
	effectd(t, "task", "open", "bills", "--budget", "usd_cents=2000", "--holder", "main/bookkeeper", "--data", dir).want(t, 0)
	shows := func(a *testAgent) {
		t.Helper()
		var names []string
		for tool, err := range a.Tools(t.Context(), nil) {
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, tool.Name)
		}
		if !slices.Equal(names, []string{"budget", "effect_status", "pay-invoice"}) {
			t.Error(names)
		}
	}
	var config struct {
		Servers map[string]struct {
			Command string   `json:"command"`
			Args    []string `json:"args"`
		} `json:"mcpServers"`
	}
	text := strings.ReplaceAll(extractCodeBlocks(page, "json")[0], "/path/to/effectd-data", dir)
	if err := json.Unmarshal([]byte(text), &config); err != nil || config.Servers["effectd"].Command != "effectd" {
		t.Fatalf("%v: %s", err, text)
	}
	shows(connectAgentOverTransport(t, &sdk.CommandTransport{Command: exec.Command(testkit.Effectd(t), config.Servers["effectd"].Args...)}))

	line := regexp.MustCompile(`(?m)^effectd (mcp .*) --http 127\.0\.0\.1:8233 --token-file agent\.token$`).FindStringSubmatch(page)
	if line == nil {
		t.Fatal("the page has no command for serving over HTTP")
	}
	cmd := exec.Command(testkit.Effectd(t), append(strings.Fields(line[1]), "--http", "127.0.0.1:0", "--token-file", "agent.token")...)
	cmd.Dir = filepath.Dir(dir)
	_, url, _ := strings.Cut(startChildProcess(t, cmd).first, "on ")
	token, err := os.ReadFile(filepath.Join(cmd.Dir, "agent.token"))
	if err != nil {
		t.Fatal(err)
	}
	shows(connectAgentOverTransport(t, &sdk.StreamableClientTransport{Endpoint: url, HTTPClient: &http.Client{Transport: bearerTransport{strings.TrimSpace(string(token)), http.DefaultTransport}}}))
}

// An agent that has an HTTP stream open is notified when new tools become available.
func TestHTTPAgentIsNotifiedOfNewTools(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, service := startAgentLedger(t)
	a := connectAgentOverTransport(t, &sdk.StreamableClientTransport{Endpoint: startMCPHTTPServer(t, dir, "--open-loopback")})
	if _, err := a.ListTools(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	for len(a.changed) > 0 {
		<-a.changed
	}
	refund := strings.Replace(payments.Contract(service.URL), "name: charge", "name: refund", 1)
	if err := os.WriteFile(filepath.Join(dir, "operations", "refund.yaml"), []byte(refund), 0o600); err != nil {
		t.Fatal(err)
	}
	effectd(t, "policy", "apply", "--data", dir).want(t, 0)
	select {
	case <-a.changed:
	case <-time.After(waitTimeout):
		t.Fatal("no tool list notification arrived")
	}
}

// Unsafe flag combinations are rejected before the server listens.
func TestUnsafeMCPFlagsAreRejected(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	for flags, says := range map[string]string{
		"--http 127.0.0.1:0":                "--token-file",
		"--http 0.0.0.0:0 --open-loopback":  "loopback",
		"--http example.com --token-file t": "missing port",
		"--open-loopback":                   "--http",
		"--profile none":                    "strict",
	} {
		effectd(t, append([]string{"mcp", "--data", dir, "--task", "bills"}, strings.Fields(flags)...)...).want(t, 2).wantStderr(t, says)
	}
	effectd(t, "mcp", "--data", dir, "--task", "bills").want(t, 0).wantStderr(t, "effectd serve")
	serve(t, dir)
	effectd(t, "mcp", "--data", dir, "--task", "bills", "--http", "0.0.0.0:0", "--token-file", filepath.Join(dir, "token")).want(t, 1).wantStderr(t, "TLS")
}

// On both MCP transports, the log records the credential that the server presented to the ledger.
// The token that protects the MCP endpoint is not a ledger credential.
func TestMCPRecordsHowServerAuthenticated(t *testing.T) {
	t.Parallel()
	var node *backgroundCmd
	dir, _ := startAgentLedgerUsing(t, func(t *testing.T, dir string, _ ...string) *backgroundCmd {
		node = serve(t, dir, "--api", "127.0.0.1:0")
		return node
	})
	api, token := decodeJSON[embedded.Ready](t, cmdResult{out: node.first + "\n"}).APIURL, issueToken(t, dir, "producer")
	local := t.TempDir()
	writeFileInDir(t, local, "ledger.token", token.Token)

	overStdio := func(args []string) *testAgent {
		stdin, requests := io.Pipe()
		responses, stdout := io.Pipe()
		invocation{}.startInBackground(t, stdin, stdout, args...)
		return connectAgentOverTransport(t, &sdk.IOTransport{Reader: responses, Writer: requests})
	}
	overHTTP := func(args []string) *testAgent {
		file := filepath.Join(local, "agent.token")
		server := invocation{}.start(t, append(args, "--json", "--http", "127.0.0.1:0", "--token-file", file)...)
		secret, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return connectAgentOverTransport(t, &sdk.StreamableClientTransport{
			Endpoint:   decodeJSON[map[string]any](t, cmdResult{out: server.first + "\n"})["url"].(string),
			HTTPClient: &http.Client{Transport: bearerTransport{strings.TrimSpace(string(secret)), http.DefaultTransport}}})
	}
	for transport, connect := range map[string]func([]string) *testAgent{"stdio": overStdio, "http": overHTTP} {
		for credential, c := range map[string]struct{ flags, want []string }{
			"key": {[]string{"--data", dir}, []string{`"source":"nkey"`, `"strength":"signature"`}},
			"token": {[]string{"--api-url", api, "--api-token-file", filepath.Join(local, "ledger.token")},
				[]string{`"source":"token"`, `"strength":"bearer"`, `"token_id":"` + token.ID + `"`}},
		} {
			paid := connect(append([]string{"mcp", "--task", "bills"}, c.flags...)).pay(t, transport+"-"+credential, "anna", 5)
			effectd(t, "history", string(paid.EffectID), "--json", "--data", dir).want(t, 0).wantStdout(t, c.want...)
		}
	}
}

// runOfficialMCPScript runs a script that uses the official MCP packages, and returns its output.
func runOfficialMCPScript(t *testing.T, script string, args ...string) string {
	t.Helper()
	modules, err := filepath.Abs(repoDir + "/bin/node_modules")
	if err != nil {
		t.Fatal(err)
	}
	// Use the Node.js binary in bin/node22, because the MCP packages may require a newer
	// version than the one installed on the system.
	engine, err := exec.LookPath(filepath.Join(modules, "..", "node22", "bin", "node"))
	skipUnless(t, err == nil, "node22 in bin")
	file := filepath.Join(modules, filepath.FromSlash(script))
	if strings.HasPrefix(script, "testdata/") {
		file, err = filepath.Abs(script)
		args = append([]string{modules}, args...)
	}
	skipUnless(t, err == nil && exists(file) && exists(filepath.Join(modules, "@modelcontextprotocol/sdk")), script+" in bin")
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	dir := t.TempDir() // for the script's output files
	cmd := exec.CommandContext(ctx, engine, append([]string{file}, args...)...)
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
	server := []string{testkit.Effectd(t), "mcp", "--data", dir, "--task", "bills"}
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
