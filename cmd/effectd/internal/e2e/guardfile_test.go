package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestGuardPreviewsAndRestoresEachClientsFile(t *testing.T) {
	const servers = "{\r\n  // ours\r\n  \"files\": {\"command\": \"npx\", \"args\": [\"${env:DIR}\"]},\r\n  \"mail\": {\"url\": \"https://mail.invalid/mcp\"}\r\n}"
	for _, c := range []struct {
		path, format string
		isShared     bool
	}{
		{"shop/.mcp.json", `{"mcpServers": @}`, true},
		{".claude.json", `{"projects": {"/shop": {"mcpServers": @}}}`, false},
		{"Claude/claude_desktop_config.json", `{"mcpServers": @}`, false},
		{"shop/.cursor/mcp.json", `{"mcpServers": @}`, true},
		{".cursor/mcp.json", `{"mcpServers": @}`, false},
		{"shop/.vscode/mcp.json", `{"servers": @, "inputs": [],}`, true},
		{"Code/User/settings.json", `{"mcp": {"servers": @}}`, false},
		{"shop/.gemini/settings.json", `{"mcpServers": @}`, true},
		{".gemini/settings.json", `{"mcpServers": @}`, false},
	} {
		home := t.TempDir()
		path, state, original := filepath.Join(home, c.path), filepath.Join(home, "state"), "\ufeff"+strings.Replace(c.format, "@", servers, 1)
		os.MkdirAll(filepath.Dir(path), 0o700)
		os.WriteFile(path, []byte(original), 0o600)
		wantOriginal := func(after string) {
			if got, _ := os.ReadFile(path); string(got) != original || exists(state) {
				t.Errorf("%s after %s = %q, want %q and no ledger", c.path, after, got, original)
			}
		}
		user := invocation{env: map[string]string{"HOME": home, "XDG_STATE_HOME": state}}
		r := user.run(t, "guard", path)
		wantOriginal("the preview")
		if !strings.Contains(r.out, `"--", "npx", "${env:DIR}"]`) || strings.Contains(r.out, state) == c.isShared {
			t.Errorf("%s = %s, want a guard that names the ledger only in a user's own file", c.path, r.out)
		}
		if !strings.Contains(r.err, "--trust-hints") || !strings.Contains(r.err, "enter the log") || !strings.HasSuffix(r.err, "name it in --only\n") {
			t.Errorf("the report = %s, want the notes on reads and on the log, and the remote server last", r.err)
		}
		os.WriteFile(path, []byte(r.out), 0o600)
		user.run(t, "guard", path, "--undo")
		wantOriginal("--undo")
	}
}

func TestGuardAllFindsEachFileAndSkipsTheUnreadable(t *testing.T) {
	const common, codex, opencode = `{"mcpServers": {"s": {"command": "x"}}}`, "[mcp_servers.s]\ncommand = 'x'\n", `{"mcp": {"s": {"command": ["x"]}}}`
	home := t.TempDir()
	put := func(name, text string) {
		os.MkdirAll(filepath.Dir(filepath.Join(home, name)), 0o700)
		os.WriteFile(filepath.Join(home, name), []byte(text), 0o600)
	}
	files := map[string]string{"claude/.claude.json": common, "codex/config.toml": codex, ".config/opencode/opencode.jsonc": opencode,
		"shop/.mcp.json": common, "shop/.gemini/settings.json": common, "shop/src/opencode.json": opencode}
	for name, text := range files {
		put(name, text)
	}
	put(".mcp.json", common) // outside the repository
	put("shop/.git", "")
	put(".cursor/mcp.json", "")
	put(".gemini/settings.json", "{}")
	put("shop/.codex/config.toml", codex+"token = 'hunter2\n")
	os.Symlink("src/opencode.json", filepath.Join(home, "shop/opencode.json"))
	user := invocation{dir: filepath.Join(home, "shop/src"), env: map[string]string{"HOME": home, "CLAUDE_CONFIG_DIR": home + "/claude", "CODEX_HOME": home + "/codex"}}

	r := user.run(t, "guard", "--all", "--allow", "*", "--ask", "s/drop")
	if got := strings.Count(r.out, "* (asks for drop)"); got != len(files) {
		t.Errorf("the preview has %d servers, want %d:\n%s", got, len(files), r.out)
	}
	if r.code != 1 || !strings.Contains(r.err, "config.toml is not valid TOML: line 3") || strings.Contains(r.err, ".json") || strings.Contains(r.err, "hunter2") {
		t.Errorf("exit code %d and %q, want 1 and only the invalid file, with its line and without its text", r.code, r.err)
	}
	r.wantStdout(t, "s in "+filepath.Join(home, ".mcp.json")+": a client may load this too", "shop/.codex/config.toml, which cannot be read")
	user.run(t, "guard", ".mcp.json").wantStderr(t, "--all", "claude/.claude.json")

	for name := range files {
		put(name, user.run(t, "guard", filepath.Join(home, name)).want(t, 0).out)
	}
	user.run(t, "guard", "--all", "--undo").want(t, 1).wantStdout(t, "Restored s")
	for name, want := range files {
		if got, _ := os.ReadFile(filepath.Join(home, name)); string(got) != want {
			t.Errorf("%s after --undo = %q, want %q", name, got, want)
		}
	}
}

func TestGuardUsageErrorsQuoteNoSecret(t *testing.T) {
	user := invocation{env: map[string]string{"HOME": t.TempDir()}}
	for args, want := range map[string]string{
		"--url mail.invalid/?key=hunter2":                    "https://",
		"--url https://ada:hunter2@mail.invalid":             "user name",
		"--url-env hunter2":                                  "not set",
		"--url https://mail.invalid --header hunter2":        "NAME: VALUE",
		"--url https://mail.invalid --header K:hunter2\x01":  "control character",
		"--url https://mail.invalid --header-env K:hunter2=": "NAME=VARIABLE",
		"--url https://mail.invalid -- cat":                  "together",
		"--header K:hunter2 -- cat":                          "need --url",
		"--write mcp.json":                                   "no --name",
	} {
		r := user.run(t, strings.Fields("guard --name mail "+args)...)
		if r.code != 2 || !strings.Contains(r.err, want) || strings.Contains(r.err, "hunter2") {
			t.Errorf("%s: exit code %d and %q, want 2 and %q without the secret", args, r.code, r.err, want)
		}
	}
}
