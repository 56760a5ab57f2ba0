//go:build system || soak

package servicetest

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/auth"
	"github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/modelcontextprotocol/go-sdk/oauthex"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A remoteBank is an MCP server on the official SDK that requires OAuth.
type remoteBank struct {
	url   string
	calls atomic.Int32
	fault atomic.Int32 // the status for the next call, or -1 to drop its connection
}

func startRemoteBank(t *testing.T, oauth *oauthServer) *remoteBank {
	server := mcp.NewServer(&mcp.Implementation{Name: "bank", Version: "1"}, nil)
	mcp.AddTool(server, &mcp.Tool{Name: "pay"}, func(_ context.Context, _ *mcp.CallToolRequest, in struct{ To string }) (*mcp.CallToolResult, any, error) {
		return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: "paid " + in.To}}}, nil, nil
	})
	handler := oauth.requireActiveToken(mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, nil))
	mux := http.NewServeMux()
	web := httptest.NewServer(mux)
	t.Cleanup(web.Close)
	b := &remoteBank{url: web.URL + "/mcp"}
	mux.Handle("/.well-known/oauth-protected-resource/mcp", auth.ProtectedResourceMetadataHandler(
		&oauthex.ProtectedResourceMetadata{Resource: b.url, AuthorizationServers: []string{oauth.base}, ScopesSupported: []string{"pay"}}))
	mux.HandleFunc("/mcp", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Team") != "team-secret" || r.URL.RawQuery != "key=query-secret" {
			t.Errorf("X-Team = %q and query = %q, want those of the entry", r.Header.Get("X-Team"), r.URL.RawQuery)
		}
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte(`"tools/call"`)) {
			b.calls.Add(1)
			if status := b.fault.Swap(0); status < 0 {
				panic(http.ErrAbortHandler)
			} else if status > 0 {
				http.Error(w, r.Header.Get("Authorization"), int(status))
				return
			}
		}
		handler.ServeHTTP(w, r)
	})
	return b
}

// runAndSignIn runs a command, and fills in the provider's forms at the link that the command prints.
func (p *mcpProject) runAndSignIn(args ...string) {
	t := p.t
	cmd := exec.CommandContext(t.Context(), testkit.Effectd(t), args...)
	cmd.Env, cmd.Stdout = p.env, t.Output()
	lines := bufio.NewScanner(must(cmd.StderrPipe())(t))
	check(t, cmd.Start())
	for lines.Scan() {
		link := strings.TrimSpace(lines.Text())
		if t.Log(link); !strings.HasPrefix(link, "http://") {
			continue
		}
		browser := &http.Client{Jar: must(cookiejar.New(nil))(t)}
		page := must(browser.Get(link))(t)
		for _, prompt := range []string{"login", "consent"} {
			page = must(browser.PostForm(page.Request.URL.String(), url.Values{"prompt": {prompt}, "login": {"ada"}, "password": {"any"}}))(t)
		}
		if text := must(io.ReadAll(page.Body))(t); !bytes.Contains(text, []byte("close this tab")) {
			t.Fatalf("the last page = %s, want guard's", text)
		}
	}
	check(t, cmd.Wait())
}

func TestTwoGuardsShareASignIn(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	oauth := startOAuthScript(t, "testdata/oauth-signin.mjs")
	bank := startRemoteBank(t, oauth)
	original := `{"mcpServers": {"bank": {"type": "http", "url": "` + bank.url + `?key=query-secret", "headers": {"X-Team": "team-secret"}}}}`
	p := newMCPProject(t, original)
	p.runAndSignIn("guard", p.file, "--only", "bank", "--allow", "pay", "--write")
	tokenFile := must(filepath.Glob(p.dir + "/oauth/*.json"))(t)[0]
	if got := must(os.Stat(tokenFile))(t).Mode(); got != 0o600 {
		t.Errorf("the token file's mode = %v, want 0600", got)
	}
	guards := []*clientSession{p.connect(p.entries()["bank"]), p.connect(p.entries()["bank"])}
	pay := func(s *clientSession, step, want string) {
		got := fmt.Sprint(s.call("pay", fmt.Sprintf(`{"step":%q,"To":%[1]q}`, step)).Content)
		if !strings.Contains(got, want) || strings.Contains(got, "Bearer") {
			t.Errorf("step %s returned %s, want %q and no token", step, got, want)
		}
	}
	payWithBoth := func(round string) {
		var wg sync.WaitGroup
		for i, s := range guards {
			wg.Go(func() { pay(s, fmt.Sprint(round, "-", i), "paid "+round) })
		}
		wg.Wait()
	}
	for round := range 3 {
		due := regexp.MustCompile(`"renew_at":"[^"]*"`).ReplaceAllString(p.read(tokenFile), `"renew_at":"2000-01-01T00:00:00Z"`)
		check(t, os.WriteFile(tokenFile, []byte(due), 0o600))
		payWithBoth(fmt.Sprint("refresh", round))
	}
	for _, fault := range []int32{401, 404, -1} {
		bank.fault.Store(fault)
		step := fmt.Sprint("fault", fault)
		pay(guards[0], step, "unknown")
		pay(guards[0], step, "Not performed now")
		payWithBoth("after-" + step)
	}
	if got := bank.calls.Load(); got != 15 {
		t.Errorf("the server got %d calls, want 15", got)
	}
	p.mustRun("verify", "--data", p.dir)
	check(t, os.Remove(tokenFile))
	// The first request had no token. The sign-in, each refresh and the 401 gave one.
	for _, secret := range append(oauth.wantTokens(t, 6)[1:], "team-secret", "query-secret") {
		p.wantNotStored(secret)
	}
	if p.mustRun("guard", p.file, "--undo"); p.read(p.file) != original {
		t.Errorf("after --undo, the file = %s, want %s", p.read(p.file), original)
	}
}

func TestGuardedFileWorksForASecondUser(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	original := fmt.Sprintf(`{"mcpServers": {"files": {"command": "node", "args": [%q, "files"]}}}`, installedPath(t, officialServers+"filesystem/dist/index.js"))
	path := "PATH=" + filepath.Dir(testkit.Effectd(t)) + ":" + os.Getenv("PATH")
	first := newMCPProject(t, original)
	first.env = append(first.env, path)
	if out := first.mustRun("guard", first.file, "--trust-hints", "--write"); !strings.Contains(out, "http://localhost:") {
		t.Errorf("output = %s, want an invitation", out)
	}
	first.mustRun("guard", first.file, "--allow", "files/write_file", "--write")

	second := newMCPProject(t, first.read(first.file))
	second.env = append(second.env, path)
	entry, note := second.entries()["files"], second.project+"/files/note"
	if entry.Command != "effectd" {
		t.Errorf("command = %s, want effectd", entry.Command)
	}
	if r := second.connect(entry).call("write_file", fmt.Sprintf(`{"step":"note","path":%q,"content":"hello"}`, note)); r.IsError || second.read(note) != "hello" {
		t.Errorf("write_file = %+v, want a note in the second checkout", r)
	}
	if out := second.mustRun("list", "--json", "--data", second.dir); !strings.Contains(out, "files/write_file") {
		t.Errorf("the second ledger has %s, want the write", out)
	}
	if second.mustRun("guard", second.file, "--undo"); second.read(second.file) != original {
		t.Errorf("after --undo, the file = %s, want %s", second.read(second.file), original)
	}
}
