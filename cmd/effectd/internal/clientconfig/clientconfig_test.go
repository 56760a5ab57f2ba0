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

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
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
		got := string(f.Replace(map[*Entry]string{a: a.WithCommand([]string{"e", "m", `"`}), b: b.WithCommand([]string{"e"})}))
		if got != save(after) {
			t.Errorf("%s: new text = %q, want %q", name, got, save(after))
		}
		g := mustParse(t, f.Path, got)
		if back := string(g.Replace(map[*Entry]string{g.Entries[0]: a.Text(), g.Entries[1]: b.Text()})); back != save(before) {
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

// newProject returns a project's directory, which has a program in bin/, and an environment.
func newProject(t *testing.T) (dir string, getenv func(string) string) {
	dir = filepath.Join(t.TempDir(), "shop")
	os.MkdirAll(dir+"/bin", 0o700)
	os.WriteFile(dir+"/bin/server", nil, 0o700)
	os.WriteFile(dir+"/.env", []byte("\ufeff# note\r\nexport A=\"x y\" # why\r\nB = b c\r\nC='#'\r\nD=\r\nE=e\r\n"), 0o600)
	os.WriteFile(dir+"/long.env", []byte("A=\"hunter2\nmore\"\n"), 0o600)
	env := map[string]string{"HOME": filepath.Dir(dir), "PATH": "/nowhere:" + dir + "/bin", "X": "${Y}"}
	return dir, func(name string) string { return env[name] }
}

func TestLaunchFollowsEachClient(t *testing.T) {
	dir, getenv := newProject(t)
	homeDir, server := filepath.Dir(dir), dir+"/bin/server"
	for _, c := range []struct {
		path, text string
		want       Launch
	}{
		{dir + "/.mcp.json", `{"mcpServers": {"s": {"command": "server", "args": ["${X}", "${Z:-z}", "$X", "~", "${CLAUDE_PROJECT_DIR:-.}"], "env": {"K": "${Z:-}"}}}}`,
			Launch{Command: []string{server, "${Y}", "z", "$X", "~", dir}, Dir: dir, Env: map[string]string{"K": ""}}},
		{dir + "/.vscode/mcp.json", `{"inputs": [], "servers": {"s": {"type": "stdio", "command": "./server", "cwd": "${workspaceFolder}${/}bin", "args": ["~/x", "${workspaceFolderBasename}"],
			"envFile": ".env", "env": {"N": 80, "D": "${env:X}", "E": null}}}}`,
			Launch{Command: []string{server, homeDir + "/x", "shop"}, Dir: dir + "/bin", Env: map[string]string{"A": "x y", "B": "b c", "C": "#", "D": "${Y}", "N": "80"}}},
		{dir + "/.cursor/mcp.json", `{"mcpServers": {"s": {"command": "${workspaceFolder}/bin/server", "args": ["${userHome}"]}}}`,
			Launch{Command: []string{server, homeDir}, Dir: dir}},
		{dir + "/claude_desktop_config.json", `{"mcpServers": {"s": {"command": "server", "args": ["${X}"]}}}`, Launch{Command: []string{server, "${X}"}, Dir: homeDir}},
		{homeDir + "/.claude.json", `{"projects": {"` + dir + `": {"mcpServers": {"s": {"command": "bin/server"}}}}}`, Launch{Command: []string{server}, Dir: dir}},
		{dir + "/.vscode/settings.json", `{"mcp": {"servers": {"s": {"url": "http://h/${env:Z:-mcp}", "headers": {"K": "k ${env:X}"}}}}}`,
			Launch{URL: "http://h/mcp", Headers: map[string]string{"K": "k ${Y}"}}},
	} {
		got, err := mustParse(t, c.path, c.text).Entries[0].Launch(getenv)
		if diff := cmp.Diff(&c.want, got, cmpopts.EquateEmpty(), cmpopts.IgnoreFields(Launch{}, "Substituted")); err != nil || diff != "" {
			t.Errorf("%s: error %v; launch (-want +got):\n%s", c.path, err, diff)
		}
	}
}

func TestLaunchDoesNotGuess(t *testing.T) {
	dir, getenv := newProject(t)
	for entry, want := range map[string]string{
		`{"command": "server", "env": {"K": "${input:key}"}}`:  "${input:key}",
		`{"command": "server", "args": ["${env:UNSET}"]}`:      "UNSET, which is not set",
		`{"command": "server", "args": ["${config:hunter2}"]}`: "cannot resolve",
		`{"command": "server", "args": ["${file}"]}`:           "cannot resolve",
		`{"command": "server", "args": "hunter2"}`:             `"args" does not have`,
		`{"command": "server", "env": {"K": ["hunter2"]}}`:     "K in its",
		`{"command": "server", "envFile": "long.env"}`:         "line 1 of",
		`{"command": "server", "cwd": "gone"}`:                 "working directory",
		`{"command": "server", "sandboxEnabled": true}`:        "sandbox",
		`{"command": "server", "disabled": true}`:              "disabled",
		`{"command": "server --key hunter2"}`:                  "move them",
		`{"command": "gone"}`:                                  "not found",
		`{"type": "sse", "url": "http://h"}`:                   "sse transport",
		`{"url": "http://h", "oauth": {}}`:                     "credentials",
		`{"command": "server"}, "s": {"command": "server"}`:    "two servers",
		`"hunter2"`: "either",
	} {
		_, err := mustParse(t, dir+"/.vscode/mcp.json", `{"servers": {"s": `+entry+`}}`).Entries[0].Launch(getenv)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: error = %v, want one with %q and without the value", entry, err, want)
		}
	}
	global := mustParse(t, getenv("HOME")+"/.cursor/mcp.json", `{"mcpServers": {"s": {"command": "server", "args": ["${workspaceFolder}"]}}}`)
	if _, err := global.Entries[0].Launch(getenv); err == nil || !strings.Contains(err.Error(), "every project") {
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
