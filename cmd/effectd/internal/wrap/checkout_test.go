package wrap

import (
	"os"
	"path/filepath"
	"testing"
)

func TestEntryInAnotherCheckoutIsFound(t *testing.T) {
	for _, name := range []string{".mcp.json", ".vscode/mcp.json", "config/agents.json"} {
		root := resolveLinks(t.TempDir())
		fileIn := func(project string) string {
			path := filepath.Join(root, project, name)
			os.MkdirAll(filepath.Dir(path), 0o700)
			return path
		}
		for _, project := range []string{"shop", "second", "shop/worktrees/fix"} {
			os.WriteFile(fileIn(project), []byte(`{"servers": {"a": {"command": "effectd", "args": ["mcp", "--entry", "id", "--data", "/d"]}}}`), 0o600)
		}
		os.Symlink(fileIn("shop"), fileIn("linked"))
		os.Symlink(root+"/shop", root+"/alias")
		server := &serverRecord{Place: place{File: fileIn("shop")}, Originals: []*original{{ID: "id", Text: []byte(`{"command": "node"}`)}}}
		records := Records{all: []*Record{{Servers: []*serverRecord{server}}}}
		wantFile := func(dir, want string) {
			t.Helper()
			if got, _ := records.FindOtherCheckout("id", filepath.Join(root, dir), root); got != want {
				t.Errorf("%s, started in %s: other file = %q, want %q", name, dir, got, want)
			}
		}
		for _, server.Folder = range []string{"", folderOf(fileIn("shop"))} { // 0.4.0 recorded no folder
			for _, dir := range []string{"shop", "shop/src", "alias", "."} {
				wantFile(dir, "")
			}
			wantFile("second/src", fileIn("second"))
			wantFile("shop/worktrees/fix", fileIn("shop/worktrees/fix"))
		}
		wantFile("linked", fileIn("linked"))
		server.Originals[0].Text = []byte(`{"url": "http://localhost"}`)
		wantFile("second", "")
	}
}
