package entries

import (
	"encoding/json/jsontext"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/guard"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/remote"
)

const (
	codexPath = "/nonexistent/config.toml"
	table     = "[mcp_servers.s]\n"
	guardArgs = `args = ["guard", "--name", "s", `
	codexHead = table + "command = \"effectd\"\n" + guardArgs
)

var codexForms = map[string]string{
	table + "command = 'x'":                              codexHead + `"--", 'x']`,
	table + "command = 'x'\nargs = []":                   codexHead + `"--", 'x', ]`,
	table + "command = 'x'\nargs = ['y', # c\n]":         codexHead + "\"--\", 'x', 'y', # c\n]",
	" mcp_servers.'s'.command='x' # c\n":                 " mcp_servers.'s'.command=\"effectd\" # c\n mcp_servers.'s'." + guardArgs + "\"--\", 'x']\n",
	"mcp_servers = {s = { command = 'x' }, t.cwd = '.'}": `mcp_servers = {s = { command = "effectd", ` + guardArgs + `"--", 'x'] }, t.cwd = '.'}`,

	table + "url = 'https://h.test?k'\nbearer_token_env_var = 'KEY'": codexHead +
		`"--undo-as", "url", "--bearer-env", "KEY", "--url-env", "EFFECTD_GUARD_URL"]` + "\nenv = {EFFECTD_GUARD_URL = 'https://h.test?k'}\nenv_vars = ['KEY']",
	table + "url = 'https://h.test?k'\n[other]\n[mcp_servers.s.http_headers]\n'K' = '${v}'\n": codexHead +
		`"--undo-as", "url", "--header-env", "K=EFFECTD_HEADER_K", "--url-env", "EFFECTD_GUARD_URL"]` +
		"\n[other]\n[mcp_servers.s.env]\n'EFFECTD_HEADER_K' = '${v}'\nEFFECTD_GUARD_URL = 'https://h.test?k'\n",
}

func parseAt(t *testing.T, path string, text []byte) *clientconfig.File {
	t.Helper()
	f, err := clientconfig.Parse(path, text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return f
}

func asOnWindows(text string) string { return "\ufeff" + strings.ReplaceAll(text+"\n", "\n", "\r\n") }

func TestCodexForms(t *testing.T) {
	for text, want := range codexForms {
		for text, want := range map[string]string{text: want, asOnWindows(text): asOnWindows(want)} {
			if got, r := Guard(parseAt(t, codexPath, []byte(text)), newOptions()); string(got) != want {
				t.Errorf("Guard(%q) = %q (%s), want %q", text, got, r[0].Reason, want)
			}
		}
	}
}

func FuzzUndoRestoresTOML(f *testing.F) {
	for text, guarded := range codexForms {
		f.Add(guarded)
		f.Add(asOnWindows(text + "\n[mcp_servers.u]\nargs = [\n  '''y''',\n]\ncommand = 'z'"))
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		file, err := clientconfig.Parse(codexPath, []byte(text))
		if err != nil {
			return
		}
		o := newOptions()
		o.Choices = guard.Choices{TrustHints: true, Allow: []string{"*"}, Ask: []string{"-a", `b"`}}
		guarded, _ := Guard(file, o)
		file = parseAt(t, codexPath, guarded)
		if again, _ := Guard(file, o); !slices.Equal(again, guarded) {
			t.Errorf("the second run gave %q, want %q", again, guarded)
		}
		if got, _ := Undo(file, nil); string(got) != text && !strings.Contains(text, "guard") {
			t.Errorf("Undo(%q) = %q, want %q", guarded, got, text)
		}
	})
}

func TestOpencodeForms(t *testing.T) {
	const head = `{"type":"local","command":["effectd","guard","--name","servers",`
	o, header := newOptions(), ""
	o.Connect = func(s remote.Options) error { header = s.Header.Get("K"); return nil }
	for entry, want := range map[string]string{
		"{\"type\":\"local\",\"command\":[ // c\n \"x\", \"{env:A}\"]}": head + `"--","x","{env:A}"]}`,
		`{"type":"remote","url":"https://h.test/{env:KEY}","headers":{"K":"{env:KEY}"}}`: head + `"--undo-as","url:remote","--header-env","K=EFFECTD_HEADER_K",` +
			`"--url-env","EFFECTD_GUARD_URL"],"environment":{"EFFECTD_GUARD_URL":"https://h.test/{env:KEY}","EFFECTD_HEADER_K":"{env:KEY}"}}`,
	} {
		text := `{"mcp":{"servers":` + entry + `}}`
		got, r := mustGuard(t, text, o)
		if minimize(got) != `{"mcp":{"servers":`+want+`}}` {
			t.Errorf("Guard(%s) = %s (%s), want %s", entry, got, r[0].Reason, want)
		}
		wantUndone(t, got, text)
	}
	if header != "secret" {
		t.Errorf("header = %q, want the variable's value", header)
	}
}

func TestUndoKeepsEmptyArgsAfterTheClientReformats(t *testing.T) {
	indent := func(text string) string {
		v := jsontext.Value(text)
		v.Indent()
		return string(v)
	}
	original := indent(fileOf(`{"type":"stdio","command":"x","args":[],"env":{}}`))
	guarded, _ := mustGuard(t, original, newOptions())
	wantUndone(t, indent(guarded), original)
}

func TestAskLastsUntilItsToolIsNamed(t *testing.T) {
	text := fileOf(`{"command":"x"}`)
	for _, run := range []struct{ allow, ask, forget, want string }{
		{"* a", "a s/b c", "", "a b c"},
		{"* a", "a", "", "a b c"},
		{"*", "", "", "a b c"},
		{"s/b", "", "", "a c"},
		{"", "", "c", "a"},
	} {
		o := newOptions()
		o.Allow, o.Ask, o.Forget = strings.Fields(run.allow), strings.Fields(run.ask), strings.Fields(run.forget)
		var r []Report
		text, r = mustGuard(t, text, o)
		if strings.Join(r[0].Ask, " ") != run.want {
			t.Errorf("after %+v, --ask = %q, want %q", run, r[0].Ask, run.want)
		}
	}
}

func TestAskWarnsOfAnotherProgram(t *testing.T) {
	o := newOptions()
	o.Ask = []string{"drop"}
	for program, want := range map[string]int{"/old/effectd": 1, o.Program: 0} {
		_, r := mustGuard(t, fileOf(`{"command":"`+program+`","args":["guard","--name","s","--","x"]}`), o)
		if len(r[0].Warnings) != want {
			t.Errorf("warnings for %s = %q, want %d", program, r[0].Warnings, want)
		}
	}
}

func TestWindowsClientsAreRefused(t *testing.T) {
	o := newOptions()
	o.Getenv = func(name string) string { return map[string]string{"WSL_DISTRO_NAME": "Ubuntu"}[name] }
	for _, c := range []struct {
		path, command string
		isRefused     bool
	}{
		{"AppData/Roaming/Claude/claude_desktop_config.json", "npx", true},
		{".cursor/mcp.json", "npx", true},
		{"shop/.mcp.json", "cmd", true},
		{"shop/.mcp.json", "npx", false},
	} {
		_, r := Guard(parseAt(t, "/mnt/c/Users/ada/"+c.path, []byte(fileOf(`{"command":"`+c.command+`"}`))), o)
		if r[0].Guarded == c.isRefused || strings.Contains(r[0].Reason, "Windows") != c.isRefused {
			t.Errorf("report = %+v, want %+v", r[0], c)
		}
	}
}
