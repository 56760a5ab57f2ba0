package e2e

import (
	"bytes"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/wire"
)

type issuedToken struct{ Token, ID string }

func issueToken(t *testing.T, dir, user string) issuedToken {
	t.Helper()
	printed := decodeJSON[map[string]any](t, effectd(t, "user", "token", user, "--json", "--data", dir).want(t, 0))
	return issuedToken{printed["token"].(string), printed["id"].(string)}
}

// The CLI and the MCP server work through the HTTP API with only a token. The same step maps to the
// same effect on every transport, and the token never appears in a file or log.
func TestCommandsOverHTTP(t *testing.T) {
	t.Parallel()
	var node *backgroundCmd
	dir, service := startAgentLedgerUsing(t, func(t *testing.T, dir string, _ ...string) *backgroundCmd {
		node = serve(t, dir, "--api", "127.0.0.1:0", "--verbose")
		return node
	})
	url, producer := decodeJSON[embedded.Ready](t, cmdResult{out: node.first + "\n"}).APIURL, issueToken(t, dir, "producer")
	remote := invocation{dir: t.TempDir(), env: map[string]string{"EFFECTD_URL": url, "EFFECTD_TOKEN": producer.Token}}
	for path, want := range map[string]int{"/livez": 200, "/metrics": 404, "/": 404} {
		if r, err := http.Get(url + path); err != nil || r.Body.Close() != nil || r.StatusCode != want {
			t.Errorf("GET %s = %v, %v; want status %d", path, r, err, want)
		}
	}

	stdin, requests := io.Pipe()
	responses, stdout := io.Pipe()
	remote.startInBackground(t, stdin, stdout, "mcp", "--task", "bills")
	connectAgentOverTransport(t, &sdk.IOTransport{Reader: responses, Writer: requests}).pay(t, "rent", "anna", 5)
	connectAgent(t, dir).pay(t, "rent", "anna", 5)
	wantCharged(t, service, "anna", 1)

	submit := []string{"submit", "--json", "-t", "bills", "-o", "charge", "--run-id", "r", "--step", "s", "--wait", "terminal", `{"account":"ben","amount":1}`}
	first := decodeJSON[wire.Effect](t, remote.run(t, submit...).want(t, 0))
	if again := decodeJSON[wire.Effect](t, effectd(t, append(submit, "--data", dir)...).want(t, 0)); !again.Repeat || again.EffectID != first.EffectID {
		t.Errorf("effect = %+v, want a repeat of %s", again, first.EffectID)
	}
	remote.run(t, "ledger", "usage").want(t, 1).wantStderr(t, "forbidden", "operator role", "EFFECTD_URL and EFFECTD_TOKEN environment variables", "--data DIR")
	remote.run(t, "list", "--not-done").want(t, 0).wantStderr(t, "their producer can look one up")
	remote.run(t, "list", "--as", "operator").want(t, 2).wantStderr(t, "belongs to main/producer")
	remote.run(t, "verify").want(t, 2).wantStderr(t, "not available through the HTTP API")
	remote.run(t, "verify", "--data", dir).want(t, 0)
	effectd(t, "list", "--api-url", url).want(t, 2).wantStderr(t, "EFFECTD_TOKEN")

	// A token is not enough to approve an effect, because an approval must be signed.
	approver := issueToken(t, dir, "approver")
	writeFileInDir(t, remote.dir, "token", approver.Token+"\n")
	waiting := decodeJSON[wire.Effect](t, remote.run(t, "prepare", "--json", "-t", "bills", "-o", "charge", `{"account":"cleo","amount":1500}`).want(t, 0))
	approve := []string{"approve", string(waiting.EffectID), "--yes", "--api-token-file", "token"}
	remote.run(t, approve...).want(t, 1).wantStderr(t, "an API token cannot be used for signing", "--nkey")
	remote.run(t, append(approve, "--nkey", filepath.Join(dir, "keys", "approver.nk"))...).want(t, 0)

	// A token can be revoked even if another configuration file is invalid.
	effectd(t, "user", "remove-token", "producer", approver.ID, "--data", dir).want(t, 1).wantStderr(t, "does not have a token with ID")
	writeFileInDir(t, dir, "policy.cedar", "invalid")
	effectd(t, "user", "remove-token", "producer", producer.ID, "--data", dir).want(t, 0)
	remote.run(t, "list").want(t, 1).wantStderr(t, "unauthenticated", "effectd user token")

	node.signalAndWait(t, syscall.SIGTERM)
	remote.run(t, "list").want(t, 4).wantStderr(t, "api_url")
	secret := []byte(producer.Token[strings.LastIndexByte(producer.Token, '.'):])
	if log := node.errs.String(); !strings.Contains(log, producer.ID) || strings.Contains(log, string(secret)) {
		t.Errorf("want the token's ID and not its secret in the node's log:\n%s", log)
	}
	filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if text, _ := os.ReadFile(path); bytes.Contains(text, secret) {
			t.Errorf("%s contains the token", path)
		}
		return nil
	})
}

// Tokens can be issued and revoked while the node is stopped. On a non-loopback address, the API is
// served with the node's certificate.
func TestTokensCanBeManagedWhileNodeIsStopped(t *testing.T) {
	t.Parallel()
	dir, ca := newLedgerDir(t), certtest.New(t)
	ca.Issue(t, dir, "ledger.test", time.Now().Add(30*24*time.Hour))
	writeFileInDir(t, dir, "effectd.yaml", "tls: {cert: server.pem, key: server.key}\n")
	effectd(t, "user", "token", "nobody", "--data", dir).want(t, 1).wantStderr(t, "user list")
	effectd(t, "user", "token", "operator", "--expires", "2001-01-01", "--data", dir).want(t, 2)
	kept, revoked := issueToken(t, dir, "operator"), issueToken(t, dir, "operator")
	effectd(t, "user", "remove-token", "operator", "0123456789abcdef", "--data", dir).want(t, 1).wantStderr(t, "does not have a token with ID")
	effectd(t, "user", "remove-token", "operator", revoked.Token, "--data", dir).want(t, 0)

	url := decodeJSON[embedded.Ready](t, cmdResult{out: serve(t, dir, "--api", "0.0.0.0:0").first + "\n"}).APIURL
	if !strings.HasPrefix(url, "https://127.0.0.1:") {
		t.Fatal(url)
	}
	status := func(token issuedToken) cmdResult {
		return invocation{env: map[string]string{"EFFECTD_TOKEN": token.Token}}.run(t, "ledger", "status", "--api-url", url, "--tls-ca", ca.File)
	}
	status(kept).want(t, 0)
	status(revoked).want(t, 1).wantStderr(t, "unauthenticated")
	invocation{env: map[string]string{"EFFECTD_TOKEN": kept.Token}}.run(t, "list", "--api-url", url).want(t, 4).wantStderr(t, "--tls-ca")
	if r := effectd(t, "user", "remove-token", "operator", "--data", dir).want(t, 0); !strings.Contains(r.out, kept.ID) || strings.Contains(r.out, revoked.ID) {
		t.Error(r.out)
	}
}
