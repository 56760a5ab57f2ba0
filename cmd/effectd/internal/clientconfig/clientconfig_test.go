package clientconfig

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func mustParse(t *testing.T, path, text string) *File {
	t.Helper()
	f, err := Parse(path, []byte(text))
	if err != nil {
		t.Fatalf("parse %q: %v", text, err)
	}
	return f
}

func TestReplaceChangesOnlyTheEntry(t *testing.T) {
	const before = "// mine\n{\n\t\"servers\": {\n\t\t\"a\": /* é */ {\n\t\t\t// old key: 123\n\t\t\t\"type\": \"http\", \"url\": \"u\",\n\t\t\t\"timeout\": 5,\n\t\t},\n" +
		"\t\t\"b\": {\"command\":\"x\",\"env\":{}},\n\t},\n} // end"
	const after = "// mine\n{\n\t\"servers\": {\n\t\t\"a\": /* é */ {\n\t\t\t\"type\": \"stdio\",\n\t\t\t\"command\": \"e\",\n\t\t\t\"args\": [\"m\", \"\\\"\"],\n\t\t\t\"timeout\": 5\n\t\t},\n" +
		"\t\t\"b\": {\"command\": \"e\", \"args\": []},\n\t},\n} // end"
	for name, save := range map[string]func(string) string{
		"plain":   func(s string) string { return s },
		"windows": func(s string) string { return byteOrderMark + strings.ReplaceAll(s, "\n", "\r\n") },
		"spaces":  func(s string) string { return strings.ReplaceAll(s, "\t", "  ") },
	} {
		f := mustParse(t, "/p/mcp.json", save(before))
		a, b := f.Entries[0], f.Entries[1]
		got := string(f.Replace(map[*Entry]string{a: wrapEntry(a, []string{"e", "m", `"`}), b: wrapEntry(b, []string{"e"})}))
		if got != save(after) {
			t.Errorf("%s: new text = %q, want %q", name, got, save(after))
		}
		g := mustParse(t, f.Path, got)
		if back := string(g.Replace(map[*Entry]string{g.Entries[0]: string(a.text), g.Entries[1]: string(b.text)})); back != save(before) {
			t.Errorf("%s: restored text = %q, want %q", name, back, save(before))
		}
	}
}

func TestUnreadableFileIsExplained(t *testing.T) {
	for text, want := range map[string]string{
		"{\n\"mcpServers\": {\"a\": hunter2}}": "line 2, column 21: invalid value",
		"\xff\xfe{\x00}\x00":                   "save it as UTF-8",
		`{"mcpServers": []}`:                   "does not list any server",
		"":                                     "not valid JSON",
	} {
		if _, err := Parse("/f", []byte(text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: error = %v, want one with %q and without the value", text, err, want)
		}
	}
}

func TestWriteKeepsLinkAndModeAndOtherChanges(t *testing.T) {
	dir := t.TempDir()
	real, link := filepath.Join(dir, "real"), filepath.Join(dir, "link")
	os.WriteFile(real, []byte(`{"servers": {"a": {}}}`), 0o640)
	os.Symlink(real, link)
	f, err := Read(link)
	if err != nil || f.Write([]byte("new")) != nil {
		t.Fatalf("read and write: %v", err)
	}
	if err := f.Write([]byte("stale")); err == nil {
		t.Error("a file that changed after it was read was overwritten")
	}
	text, _ := os.ReadFile(real)
	if info, _ := os.Stat(real); string(text) != "new" || info.Mode().Perm() != 0o640 {
		t.Errorf("the link's target has %q and mode %v, want \"new\" and 0640", text, info.Mode())
	}
}

func getTestEnv(name string) string { return map[string]string{"HOME": "/home", "X": "${Y}"}[name] }

func TestExpandFollowsEachClient(t *testing.T) {
	const common, code = `{"mcpServers": {"s": {}}}`, `{"servers": {"s": {}}}`
	for _, c := range []struct{ path, file, text, want string }{
		{"/home/shop/.mcp.json", common, "${X} ${Z:-z} ${Z:-} $X ~ ${CLAUDE_PROJECT_DIR:-.}", "${Y} z  $X ~ /home/shop"},
		{"/home/shop/.vscode/mcp.json", code, "${workspaceFolder}${/}bin ${workspaceFolderBasename} ${env:X}", "/home/shop/bin shop ${Y}"},
		{"/home/shop/.cursor/mcp.json", common, "${workspaceFolder} ${userHome}", "/home/shop /home"},
		{"/home/shop/claude_desktop_config.json", common, "${X}", "${X}"},
		{"/home/.claude.json", `{"projects": {"/home/shop": ` + common + `}}`, "${CLAUDE_PROJECT_DIR}", "/home/shop"},
		{"/home/shop/.vscode/settings.json", `{"mcp": ` + code + `}`, "${env:Z:-mcp} ${env:X}", "mcp ${Y}"},
	} {
		if got, err := mustParse(t, c.path, c.file).Entries[0].Expand(c.text, getTestEnv); err != nil || got != c.want {
			t.Errorf("%s: %q = %q (%v), want %q", c.path, c.text, got, err, c.want)
		}
	}
}

// Invariant F2.
func TestExpandDoesNotGuess(t *testing.T) {
	e := mustParse(t, "/home/shop/.vscode/mcp.json", `{"servers": {"s": {}}}`).Entries[0]
	for text, want := range map[string]string{
		"${input:key}": "${input:key}", "${env:UNSET}": "UNSET, which is not set", "${config:hunter2}": "cannot resolve", "${file}": "cannot resolve",
	} {
		if _, err := e.Expand(text, getTestEnv); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: error = %v, want one with %q and without the value", text, err, want)
		}
	}
	global := mustParse(t, "/home/.cursor/mcp.json", `{"mcpServers": {"s": {}}}`).Entries[0]
	if _, err := global.Expand("${workspaceFolder}", getTestEnv); err == nil || !strings.Contains(err.Error(), "every project") {
		t.Errorf("the project's folder in a global file: error = %v, want a refusal", err)
	}
}

func TestEditsAreMergedIntoTheOriginal(t *testing.T) {
	const original = "{\n\t\"command\": \"x\", // mine\n\t\"env\": {\"A\": \"1\"},\n\t\"trust\": {\"b\": 1, \"a\": 2}\n}"
	for members, want := range map[string][2]string{
		`"type": "stdio", "env": {}, "trust": {"a":2,"b":1}`: {original, "{[] []}"},
		`"trust": 3, "disabled": true`:                       {strings.Replace(original, `{"b": 1, "a": 2}`, "3,\n\t\"disabled\": true", 1), "{[trust disabled] []}"},
		`"env": {"A": "2", "B": "3"}, "cwd": "a//b"`:         {"{\n\t\"command\": \"x\", // mine\n\t\"env\": {\"A\": \"2\", \"B\": \"3\"}\n}", "{[env trust] [cwd]}"},
		`"trust": {"a":2,"b":1} /* why */`:                   {original, "{[] [comments]}"},
	} {
		e := mustParse(t, "/p/mcp.json", `{"servers": {"a": {"command": "effectd", `+members+`}}}`).Entries[0]
		if text, edits := e.MergeInto(original); text != want[0] || fmt.Sprint(edits) != want[1] {
			t.Errorf("%s: text, edits = %q, %v, want %q", members, text, edits, want)
		}
	}
}

func TestWriteKeepsTheOwner(t *testing.T) {
	user, group := 12, 34
	if os.Getuid() != 0 { // other users can choose only among their groups
		groups, _ := os.Getgroups()
		user, group = os.Getuid(), slices.Min(append(groups, os.Getgid()))
	}
	f := &File{Path: filepath.Join(t.TempDir(), "mcp.json")}
	var got syscall.Stat_t
	if err := errors.Join(os.WriteFile(f.Path, nil, 0o600), os.Chown(f.Path, user, group), f.Write([]byte("{}")), syscall.Stat(f.Path, &got)); err != nil {
		t.Fatal(err)
	}
	if int(got.Uid) != user || int(got.Gid) != group {
		t.Errorf("owner = %d:%d, want %d:%d", got.Uid, got.Gid, user, group)
	}
}

func TestReadFoundRefusesANamedPipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "mcp.json")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadFound(path); !strings.Contains(fmt.Sprint(err), "named pipe") {
		t.Errorf("ReadFound = %v, want an error about the named pipe", err)
	}
}
