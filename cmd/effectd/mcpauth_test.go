package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/embedded"
)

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
