package clientconfig

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRejectedServerIsNotAccepted(t *testing.T) {
	const rejected = `{"disabledMcpjsonServers": ["a"]}`
	for _, tc := range []struct{ file, settings, text, want string }{
		{"p/.mcp.json", "p/.claude/settings.local.json", rejected, "disabledMcpjsonServers"},
		{"p/.mcp.json", "p/.claude/settings.json", byteOrderMark + rejected + " // no", "disabledMcpjsonServers"},
		{"p/.mcp.json", ".claude/settings.json", rejected, "disabledMcpjsonServers"},
		{"p/.mcp.json", ".claude.json", `{"projects": {"HOME/p/": ` + rejected + `}}`, "disabledMcpjsonServers"},
		{"p/.mcp.json", ".claude.json", `{"projects": {"HOME/p": {"disabledMcpServers": ["a"]}}}`, "disabledMcpServers"},
		{".claude.json", ".claude/settings.json", `{"deniedMcpServers": [{"serverName": "a"}]}`, "deniedMcpServers"},
		{"p/.gemini/settings.json", ".gemini/settings.json", `{"mcp": {"excluded": ["a"]}}`, "mcp.excluded"},
		{"p/.gemini/settings.json", ".gemini/settings.json", `{"mcp": {"allowed": ["b"]}}`, "mcp.allowed"},
		{"p/.mcp.json", ".claude.json", `{"projects": `, "cannot tell"},
		{"p/.mcp.json", ".claude.json", `{"projects": {"HOME": ` + rejected + `}}`, ""},
		{"p/.mcp.json", "p/.claude/settings.json", `{"disabledMcpjsonServers": ["b"]}`, ""},
		{"p/.mcp.json", "p/.claude/settings.json", "", ""},
		{"p/.cursor/mcp.json", "p/.claude/settings.json", rejected, ""},
		{".claude.json", ".claude/settings.json", rejected, ""},
	} {
		home := t.TempDir()
		for name, text := range map[string]string{tc.file: `{"mcpServers": {"a": {"command": "/bin/sh"}}}`, tc.settings: tc.text} {
			os.MkdirAll(filepath.Dir(filepath.Join(home, name)), 0o700)
			os.WriteFile(filepath.Join(home, name), []byte(strings.ReplaceAll(text, "HOME", home)), 0o600)
		}
		f, err := Read(filepath.Join(home, tc.file))
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		if err := f.Entries[0].CheckAccepted(func(name string) string { return map[string]string{"HOME": home}[name] }); err != nil {
			got = err.Error()
		}
		if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s with %s in %s: error = %q, want %q", tc.file, tc.text, tc.settings, got, tc.want)
		}
	}
}
