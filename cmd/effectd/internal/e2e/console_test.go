package e2e

import (
	"encoding/json/v2"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/wire"
)

// The `console` command signs in a user who has a key file. If the console is unavailable, the
// command explains why.
func TestConsoleSignsInUserWithKeyFile(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	effectd(t, "init", "--example", "--data", dir).want(t, 0)
	server := serve(t, dir, "--console", "127.0.0.1:0")
	var ready embedded.Ready
	if err := json.Unmarshal([]byte(server.first), &ready); err != nil || !strings.HasPrefix(ready.ConsoleURL, "http://localhost:") {
		t.Fatalf("%s, %v", server.first, err)
	}
	link := decodeJSON[node.ConsoleLink](t, effectd(t, "console", "--as", "auditor", "--json", "--data", dir).want(t, 0))
	if !strings.HasPrefix(link.URL, ready.ConsoleURL+"/sign-in/") || link.User != "main/auditor" {
		t.Fatalf("%+v", link)
	}
	answer, err := http.Get(link.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if text, err := io.ReadAll(answer.Body); err != nil || answer.StatusCode != http.StatusOK || !strings.Contains(string(text), "Sign in as main/auditor") {
		t.Errorf("%d, %v: %s", answer.StatusCode, err, text)
	}
	checkDownloadedProof(t, dir, decodeJSON[node.ConsoleLink](t, effectd(t, "console", "--json", "--data", dir).want(t, 0)).URL)
	far := decodeJSON[node.ConsoleLink](t, effectd(t, "console", "--url", ready.ConsoleURL, "--nkey", filepath.Join(dir, "keys", "approver.nk"), "--json").want(t, 0))
	if !strings.HasPrefix(far.URL, ready.ConsoleURL+"/sign-in/") || far.User != "main/approver" {
		t.Errorf("%+v", far)
	}
	effectd(t, "console", "--url", ready.ConsoleURL).want(t, 2).wantStderr(t, "--nkey")
	effectd(t, "console", "--as", "nobody", "--data", dir).want(t, 2).wantStderr(t, "user list")

	other := newLedgerDir(t)
	effectd(t, "console", "--data", other).want(t, 4).wantStderr(t, "effectd serve")
	serve(t, other, "--console", "off")
	effectd(t, "console", "--data", other).want(t, 1).wantStderr(t, "console is disabled", "--console 127.0.0.1:8222")
}

// followSignInLink returns a client that is signed in to the console, and the console's address.
func followSignInLink(t *testing.T, link string) (*http.Client, string) {
	t.Helper()
	at, _, _ := strings.Cut(link, "/sign-in/")
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	browser := &http.Client{Jar: jar}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, link, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Origin", at)
	signed, err := browser.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer signed.Body.Close()
	return browser, at
}

// checkDownloadedProof downloads an effect's proof from the console, and checks that `effectd
// verify` accepts the proof.
func checkDownloadedProof(t *testing.T, dir, link string) {
	t.Helper()
	effectd(t, "task", "open", "press", "-b", "notes=3", "--holder", "main/producer", "--data", dir).want(t, 0)
	x := decodeJSON[wire.Effect](t, effectd(t, "submit", "--json", "-t", "press", "-o", "note", "--run-id", "r", "--causal-id", "1", "--wait", "terminal", "--data", dir, `{"name":"a","text":"b"}`).want(t, 0))
	browser, at := followSignInLink(t, link)
	answer, err := browser.Get(at + "/effects/" + string(x.EffectID) + "/proof")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	file := filepath.Join(t.TempDir(), "proof.json")
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil || answer.StatusCode != http.StatusOK {
		t.Fatalf("%d, %v: %s", answer.StatusCode, err, text)
	}
	heads := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir).want(t, 0))
	effectd(t, "verify", "--passport", file, "--key", heads.Heads.Key).want(t, 0).wantStdout(t, string(x.EffectID))
}

// Sign-in links use the console URL from the configuration file. If that URL is invalid, the node
// rejects it at startup.
func TestSignInLinksUseConfiguredConsoleURL(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	config := filepath.Join(dir, "effectd.yaml")
	if err := os.WriteFile(config, []byte("console: {url: 'http://ledger.example.org'}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0").want(t, 1).wantStderr(t, "console.url: must use https://")
	if err := os.WriteFile(config, []byte("console: {url: 'https://ledger.example.org/'}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	serve(t, dir, "--console", "127.0.0.1:0")
	for _, command := range [][]string{{"console"}, {"user", "invite", "approver"}} {
		r := effectd(t, append(command, "--json", "--data", dir)...).want(t, 0)
		if link := decodeJSON[struct {
			URL string `json:"url"`
		}](t, r); !strings.HasPrefix(link.URL, "https://ledger.example.org/") {
			t.Errorf("%s: %s", command, link.URL)
		}
	}
}
