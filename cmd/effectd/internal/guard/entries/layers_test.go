package entries

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
)

const (
	codexUser    = ".codex/config.toml"
	codexProject = "shop/.codex/config.toml"
	opencodeUser = ".config/opencode/opencode.json"

	onlyCommand = table + "command = 'x'\n"
	onlyArgs    = table + "args = ['y']\n"
	complete    = onlyCommand + "args = ['--read-only']\n"
	onlyURL     = table + "url = 'https://h.test'\n"

	localEntry  = `{"type": "local", "command": ["x", "--read-only"]}`
	remoteEntry = `{"type": "remote", "url": "https://h.test"}`
	headerEntry = `{"type": "remote", "url": "https://h.test", "headers": {"K": "v"}}`
)

func opencodeFile(entry string) string { return `{"mcp": {"s": ` + entry + `}}` }

func opencodeServers(entry string) string { return `{"mcp": {"servers": {"s": ` + entry + `}}}` }

// A layout has the texts of files by their paths in a home directory, for which HOME stands.
type layout map[string]string

// guard guards the named files, or else all that it finds from the repository "shop". It returns a line
// for each entry, with its file, its fate and its warnings.
func (l layout) guard(t *testing.T, named ...string) string {
	home, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	os.MkdirAll(home+"/shop/.git", 0o700)
	os.MkdirAll(home+"/other/.git", 0o700)
	for name, text := range l {
		os.MkdirAll(filepath.Dir(home+"/"+name), 0o700)
		os.WriteFile(home+"/"+name, []byte(strings.ReplaceAll(text, "HOME", home)), 0o600)
	}
	o := newOptions()
	o.Getenv = func(name string) string {
		return map[string]string{"HOME": home, "OPENCODE_CONFIG_CONTENT": l["inline"]}[name]
	}
	var files []*clientconfig.File
	for _, path := range clientconfig.Find(home+"/shop", o.Getenv) {
		isNamed := len(named) == 0 || slices.Contains(named, strings.TrimPrefix(path, home+"/"))
		if f, err := clientconfig.Read(path); err == nil && isNamed {
			files = append(files, f)
		}
	}
	o.Layers = clientconfig.ReadLayers(files, []string{home + "/shop"}, o.Getenv)
	var out string
	for _, f := range files {
		text, reports := Guard(f, o)
		for _, r := range reports {
			if r.Changed {
				r.Reason = "guarded"
			}
			out += f.Path + ": " + strings.Join(append([]string{r.Reason}, r.Warnings...), " ! ") + "\n"
		}
		if back, _ := Undo(parseAt(t, f.Path, text), nil); string(back) != string(f.Text) && !strings.Contains(string(f.Text), `"guard"`) {
			t.Errorf("%s after --undo = %q, want %q", f.Path, back, f.Text)
		}
	}
	return strings.ReplaceAll(out, home+"/", "")
}

func TestSplitEntriesAreRefused(t *testing.T) { // invariant E4
	const trustsOther = "[projects.'HOME/other']\ntrust_level = 'trusted'\n"
	for name, c := range map[string]struct{ lower, below, upper, above string }{
		"inherited arguments":   {codexUser, complete, codexProject, onlyCommand},
		"inherited command":     {codexUser, complete, codexProject, onlyArgs},
		"no arguments":          {codexUser, onlyCommand, codexProject, onlyCommand},
		"only arguments below":  {codexUser, onlyArgs, codexProject, onlyCommand},
		"two URLs":              {codexUser, onlyURL, codexProject, onlyURL},
		"added headers":         {codexUser, onlyURL, codexProject, table + "http_headers.K = 'v'"},
		"added token":           {codexUser, onlyURL, codexProject, table + "bearer_token_env_var = 'KEY'"},
		"profile":               {codexUser, complete, ".codex/work.config.toml", onlyArgs},
		"profile and project":   {".codex/work.config.toml", complete, codexProject, onlyCommand},
		"subagent":              {codexProject, complete, "shop/.codex/agents/a/b.toml", onlyArgs},
		"declared subagent":     {codexUser, complete + "[agents]\nmax_threads = 2\na.config_file = 'a.toml'", ".codex/a.toml", onlyArgs},
		"subdirectory":          {codexProject, complete, "shop/a/b/.codex/config.toml", onlyArgs},
		"other trusted project": {codexUser, complete + trustsOther, "other/.codex/config.toml", onlyArgs},
		"its subdirectory":      {codexUser, complete + trustsOther, "other/a/.codex/config.toml", onlyArgs},
		"inherited secret URL":  {opencodeUser, opencodeFile(`{"type": "remote", "url": "https://h.test?key=k"}`), "shop/opencode.json", opencodeFile(localEntry)},
		"saved on Windows":      {codexUser, asOnWindows(complete + trustsOther), "other/.codex/config.toml", asOnWindows(onlyArgs)},
		"inherited headers":     {opencodeUser, opencodeFile(headerEntry), "shop/opencode.json", opencodeServers(remoteEntry)},
		"one folder":            {"shop/opencode.json", opencodeFile(headerEntry), "shop/opencode.jsonc", opencodeFile(remoteEntry)},
	} {
		got := layout{c.lower: c.below, c.upper: c.above}.guard(t)
		if want := c.lower + ": its entry is split between this file and " + c.upper; !strings.Contains(got, want) || strings.Contains(got, "guarded") {
			t.Errorf("%s: report = %q, want no guard, and %q", name, got, want)
		}
	}
}

func TestLayersAreReported(t *testing.T) {
	const wasGuarded = codexHead + `"--", "x"]`
	for name, c := range map[string]struct {
		files layout
		named []string
		want  []string // the start of each line; a line with a warning must name it
	}{
		"complete entries": {layout{codexUser: complete, codexProject: onlyCommand + "args = []"}, nil, []string{codexUser + ": guarded", codexProject + ": guarded"}},
		"settings":         {layout{codexUser: complete, codexProject: table + "enabled = false\nenv.A = 'b'"}, nil, []string{codexUser + ": guarded"}},
		"named settings": {layout{codexUser: complete, codexProject: table + "enabled = false"}, []string{codexProject},
			[]string{codexProject + ": it has only settings for the server in " + codexUser}},
		"named half": {layout{codexUser: complete, codexProject: onlyCommand}, []string{codexProject}, []string{codexProject + ": its entry is split"}},
		"overridden": {layout{codexUser: complete, codexProject: complete}, []string{codexUser},
			[]string{codexUser + ": guarded ! it is not guarded where " + codexProject}},
		"two profiles": {layout{".codex/a.config.toml": onlyCommand, ".codex/b.config.toml": onlyCommand}, nil,
			[]string{".codex/a.config.toml: guarded", ".codex/b.config.toml: guarded"}},
		"unrelated project": {layout{codexUser: "projects.'HOME/shop2'.trust_level = 'trusted'", codexProject: complete, "shop2/.codex/config.toml": onlyArgs}, nil,
			[]string{codexProject + ": guarded"}},
		"inherited timeout": {layout{codexUser: complete, codexProject: table + "tool_timeout_sec = 30"}, nil, []string{codexUser + `: guarded ! its "tool_timeout_sec"`}},
		"inherited ledger":  {layout{codexUser: complete, codexProject: table + "env.EFFECTD_DATA = '/d'"}, nil, []string{codexUser + `: guarded ! its "env" sets EFFECTD_DATA`}},
		"other environment": {layout{codexUser: complete, codexProject: table + "environment_id = 'box'"}, nil, []string{codexUser + ": the client runs it in another"}},
		"allowlist":         {layout{codexUser: complete, codexProject: table + "identity.command = 'x'"}, []string{codexUser}, []string{codexUser + ": " + codexProject + " permits only"}},
		"permitted":         {layout{codexUser: complete, codexProject: table + "identity.command = 'effectd'"}, []string{codexUser}, []string{codexUser + ": guarded"}},
		"converted":         {layout{codexUser: onlyURL}, nil, []string{codexUser + ": guarded ! it becomes a command, so Codex will not start"}},
		"untrusted": {layout{codexUser: "projects.'HOME/shop'.trust_level = 'untrusted'", codexProject: onlyURL}, nil,
			[]string{codexProject + ": its project is untrusted"}},
		"guarded while split": {layout{codexUser: complete, codexProject: wasGuarded}, []string{codexProject}, []string{codexProject + ":  ! the client may not start it as intended"}},
		"other clients":       {layout{codexUser: onlyCommand, ".claude.json": fileOf(`{"command": "x"}`)}, nil, []string{".claude.json: guarded", codexUser + ": guarded"}},

		"opencode": {layout{opencodeUser: opencodeServers(remoteEntry), "shop/opencode.json": opencodeServers(localEntry), "shop/opencode.jsonc": opencodeServers(`{"enabled": true}`)}, nil,
			[]string{opencodeUser + ": guarded", "shop/opencode.json: guarded"}},
		"opencode's headers": {layout{opencodeUser: opencodeFile(headerEntry)}, nil, []string{opencodeUser + ": guarded ! it becomes a command, so a project"}},
		"opencode's variable": {layout{opencodeUser: opencodeFile(localEntry), "inline": opencodeFile(localEntry)}, nil,
			[]string{opencodeUser + ": guarded ! it is not guarded where $OPENCODE_CONFIG_CONTENT"}},
		"opencode's timeout": {layout{opencodeUser: opencodeServers(`{"type": "local", "command": ["x"], "timeout": {"catalog": 9000, "execution": 9000}}`)}, nil,
			[]string{opencodeUser + `: guarded ! its "timeout"`}},
		"VS Code's form": {layout{opencodeUser: opencodeServers(`{"type": "http", "url": "https://h.test"}`)}, nil, []string{opencodeUser + ": opencode does not load it"}},
	} {
		got := c.files.guard(t, c.named...)
		matches := func(line, want string) bool {
			return strings.HasPrefix(line, want) && strings.Count(line, " ! ") == strings.Count(want, " ! ")
		}
		if !slices.EqualFunc(slices.Collect(strings.Lines(got)), c.want, matches) {
			t.Errorf("%s: report for %q = %q, want %q", name, slices.Collect(maps.Keys(c.files)), got, c.want)
		}
	}
}

func TestOpencodeServersKeepTheirForm(t *testing.T) {
	const path, head = "/nonexistent/custom.json", `{"type":"local","command":["effectd","guard","--name","s",`
	for entry, want := range map[string]string{
		localEntry:  head + `"--","x","--read-only"]}`,
		headerEntry: head + `"--undo-as","url:remote","--header-env","K=EFFECTD_HEADER_K","--url","https://h.test"],"environment":{"EFFECTD_HEADER_K":"v"}}`,
	} {
		if got, r := Guard(parseAt(t, path, []byte(opencodeServers(entry))), newOptions()); minimize(string(got)) != minimize(opencodeServers(want)) {
			t.Errorf("Guard(%s) = %s (%s), want %s", entry, got, r[0].Reason, want)
		}
	}
}

// Version 0.6.0 wrote this entry, which opencode drops.
func TestUndoRestoresOpencodeServerInVSCodesForm(t *testing.T) {
	f := parseAt(t, "/nonexistent/opencode.json", []byte(opencodeServers(
		`{"type": "stdio", "command": "effectd", "args": ["guard", "--name", "s", "--undo-as", "url:remote", "--url", "https://h.test" ]}`)))
	if _, r := Guard(f, newOptions()); !strings.Contains(r[0].Reason, "use --undo") {
		t.Errorf("reason = %q, want the advice to use --undo", r[0].Reason)
	}
	if got, _ := Undo(f, nil); string(got) != opencodeServers(remoteEntry) {
		t.Errorf("Undo = %s, want %s", got, opencodeServers(remoteEntry))
	}
}

const (
	guardRule    = `{"serverCommand": ["effectd", "guard", "--name", "s", "--", "x", "a"]}`
	guardedEntry = `{"command": "effectd", "args": ["guard", "--name", "s", "--", "x", "a"]}`
)

func TestSuggestedRuleAllowsTheGuard(t *testing.T) {
	l := layout{"shop/.mcp.json": fileOf(`{"type": "http", "url": "https://h.test"}`), ".claude/settings.json": `{"allowedMcpServers": [{"serverUrl": "*"}]}`}
	_, words, _ := strings.Cut(l.guard(t), "exactly these words: ")
	l["shop/.claude/settings.json"] = `{"allowedMcpServers": [{"serverCommand": [` + words + `]}]}`
	if got, want := l.guard(t), "shop/.mcp.json: guarded\n"; got != want || words == "" {
		t.Errorf("report with the rule [%s] = %q, want %q", words, got, want)
	}
}

func TestChoicesDoNotBreakAnAllowedCommand(t *testing.T) {
	home, o := t.TempDir(), newOptions()
	os.WriteFile(home+"/settings.json", []byte(`{"allowedMcpServers": [`+guardRule+`]}`), 0o600)
	o.Hold, o.Getenv = "5s", func(name string) string { return map[string]string{"CLAUDE_CONFIG_DIR": home}[name] }
	got, r := Guard(parseAt(t, home+"/.claude.json", []byte(fileOf(guardedEntry))), o)
	if string(got) != fileOf(guardedEntry) || !strings.Contains(r[0].Reason, `"--hold", "5s"`) || strings.Contains(r[0].Reason, `"x"`) {
		t.Errorf("Guard = %s (%s), want no change, and the rule to add without the server's arguments", got, r[0].Reason)
	}
}

func TestClaudeCodesServerRulesAreKept(t *testing.T) {
	const local, remote = `{"command": "x", "args": ["${UNSET:-a}"]}`, `{"type": "http", "url": "https://mcp.h.test/v1"}`
	const denied, notAllowed = `it is disabled by "deniedMcpServers"`, `"allowedMcpServers" in`
	for name, c := range map[string]struct{ entry, list, rules, want string }{
		"denied command":   {local, "denied", `{"serverCommand": ["x", "a"]}`, denied},
		"other command":    {local, "denied", `{"serverCommand": ["x"]}, {"serverUrl": "*"}`, "guarded"},
		"denied URL":       {remote, "denied", `{"serverUrl": "https://*.H.test/*"}`, denied},
		"denied host":      {remote, "denied", `{"serverUrl": "https://mcp.h.test"}`, denied},
		"other URL":        {remote, "denied", `{"serverUrl": "https://mcp.h"}`, "guarded"},
		"allowed command":  {local, "allowed", `{"serverCommand": ["x", "a"]}`, notAllowed},
		"allowed URL":      {remote, "allowed", `{"serverUrl": "https://mcp.h.test/*"}`, notAllowed},
		"allowed name":     {local, "allowed", `{"serverName": "s"}, {"serverUrl": "*"}`, "guarded"},
		"effectd is known": {local, "allowed", `{"serverCommand": ["x", "a"]}, {"serverCommand": ["/bin/effectd", "guard"]}`, notAllowed},
		"exact command":    {local, "allowed", `{"serverCommand": ["y"]}, ` + guardRule, "guarded"},
		"other argument":   {local, "allowed", strings.Replace(guardRule, `"a"`, `"b"`, 1), notAllowed},
		"other program":    {local, "allowed", strings.Replace(guardRule, `effectd`, `/bin/effectd`, 1), notAllowed},
		"name and command": {local, "allowed", `{"serverName": "s"}, {"serverCommand": ["effectd"]}`, notAllowed},
		"denied guard":     {local, "denied", guardRule, "its guard would be disabled"},
		"guarded earlier":  {guardedEntry, "allowed", `{"serverCommand": ["effectd", "guard"]}`, notAllowed},
	} {
		got := layout{".claude.json": fileOf(c.entry), ".claude/settings.json": `{"` + c.list + `McpServers": [` + c.rules + `]}`}.guard(t)
		if want := ".claude.json: " + c.want; !strings.HasPrefix(got, want) {
			t.Errorf("%s: report = %q, want %q", name, got, want)
		}
	}
}
