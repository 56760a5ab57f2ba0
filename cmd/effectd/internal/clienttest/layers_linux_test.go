//go:build system || soak

package clienttest

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A layout has entries that a client merges. In its files, REMOTE stands for a server's URL, and HOME
// for the home directory. Their texts are appended to the files that exist.
type layout struct {
	files            map[string]string
	flags            string // for the client
	guarded, refused string // the names of the servers
}

var layouts = map[string]layout{
	"codex": {
		flags:   "--profile work",
		guarded: "whole settings own remote",
		refused: "command args bare profile nested url headers",
		files: map[string]string{
			".codex/config.toml": `
[projects."HOME/project"]
trust_level = "trusted"
[mcp_servers]
whole = {command = "a", args = ["--read-only"]}
settings = {command = "a", args = ["--read-only"]}
command = {command = "a", args = ["--read-only"]}
args = {command = "a", args = ["--read-only"]}
bare = {command = "a"}
profile = {command = "a", args = ["--read-only"]}
remote = {url = "REMOTE"}
url = {url = "REMOTE"}
headers = {url = "REMOTE"}
`,
			".codex/work.config.toml": `[mcp_servers]
profile.args = ["b"]
own = {command = "b", args = ["--read-only"]}
`,
			"project/.codex/config.toml": `[mcp_servers]
whole = {command = "b", args = []}
settings = {env.A = "b", tool_timeout_sec = 600}
command.command = "b"
args.args = ["b"]
bare.command = "b"
nested = {command = "b", args = ["--read-only"]}
remote.startup_timeout_sec = 20
url.url = "REMOTE/b"
headers.http_headers.K = "v"
`,
			"project/src/.codex/config.toml": `mcp_servers.nested.command = "c"`,
		},
	},
	"opencode": {
		guarded: "whole switched local remote converted",
		refused: "headers",
		files: map[string]string{
			".config/opencode/opencode.jsonc": `{"$schema": "https://opencode.ai/config.json", "mcp": {
				"whole": {"type": "local", "command": ["a", "b"], "environment": {"A": "b"}},
				"switched": {"type": "local", "command": ["a", "--read-only"], "enabled": false},
				"converted": {"type": "remote", "url": "REMOTE"},
				"headers": {"type": "remote", "url": "REMOTE", "headers": {"K": "v"}}}}`,
			"project/opencode.json": `{"$schema": "https://opencode.ai/config.json", "mcp": {"servers": {
				"whole": {"type": "local", "command": ["b", "--read-only"]},
				"switched": {"enabled": true},
				"converted": {"type": "local", "command": ["b"]},
				"local": {"type": "local", "command": ["a", "--read-only"], "disabled": false},
				"remote": {"type": "remote", "url": "REMOTE", "headers": {"K": "v"}},
				"headers": {"type": "remote", "url": "REMOTE/b"}}}}`,
		},
	},
}

func TestGuardOfLayersInRealClients(t *testing.T) {
	tiertest.Soak(t)
	findInstalled(t, nodePattern)
	effectd, isIsolated := os.LookupEnv(programVariable)
	if !isIsolated {
		effectd = buildEffectd(t)
	}
	for _, c := range clients {
		l, ok := layouts[c.name]
		if !ok {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			if findInstalled(t, clientsDir+c.program); !isIsolated {
				runIsolated(t, effectd)
				return
			}
			startLoopback(t)
			newMachine(t, c, effectd).checkLayout(l)
		})
	}
}

func (m *machine) checkLayout(l layout) {
	server := mcp.NewServer(&mcp.Implementation{Name: serverName, Version: "1"}, nil)
	remote := httptest.NewServer(mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, nil))
	defer remote.Close()
	m.write("project/.git/HEAD", "ref: refs/heads/main\n")
	m.write("project/src/README", "")
	originals := map[string]string{}
	for name, text := range l.files {
		originals[name] = m.read(name) + strings.NewReplacer("REMOTE", remote.URL, "HOME", m.home).Replace(text)
		m.write(name, originals[name])
	}
	before := m.resolveServers(l)
	names := strings.Fields(l.guarded + " " + l.refused)
	report, _ := m.command("effectd", "guard", "--all", "--write", "--only", strings.Join(names, ",")).CombinedOutput() // it exits with 1
	after := m.resolveServers(l)
	if got := slices.Sorted(maps.Keys(after)); !slices.Equal(got, slices.Sorted(slices.Values(names))) {
		m.t.Fatalf("servers = %q, want %q; the report is:\n%s", got, names, report)
	}
	for _, name := range strings.Fields(l.guarded) {
		want := append([]string{"--"}, before[name].words()...)
		if before[name].URL != "" {
			want = []string{"--url", before[name].URL}
		}
		got := after[name].words()
		if len(got) < len(want)+2 || got[1] != "guard" || !slices.Equal(got[len(got)-len(want):], want) {
			m.t.Errorf("%s runs %q, want a guard before %q", name, got, want)
		}
	}
	_, left, _ := strings.Cut(string(report), "These servers are not guarded:")
	for _, name := range strings.Fields(l.refused) {
		if !reflect.DeepEqual(after[name], before[name]) || !strings.Contains(left, "  "+name+" in ") {
			m.t.Errorf("%s = %+v, want %+v, and its name in the report:\n%s", name, after[name], before[name], report)
		}
	}
	m.run("effectd", "guard", "--all", "--undo")
	for name, want := range originals {
		if got := m.read(name); got != want {
			m.t.Errorf("%s after --undo = %q, want %q", name, got, want)
		}
	}
}

// A resolvedServer is an entry as its client has merged it.
type resolvedServer struct {
	Command     any // a string in Codex, and a list in opencode
	Args        []string
	URL         string
	Headers     map[string]string
	HTTPHeaders map[string]string `json:"http_headers"`
	Type        string
}

func (s resolvedServer) words() (words []string) {
	if program, ok := s.Command.(string); ok {
		return append([]string{program}, s.Args...)
	}
	list, _ := s.Command.([]any)
	for _, word := range list {
		words = append(words, word.(string))
	}
	return words
}

// resolveServers asks the client for its servers in a subdirectory of the project.
func (m *machine) resolveServers(l layout) map[string]resolvedServer {
	ask := func(args string, into any) {
		var stderr strings.Builder
		cmd := m.command(m.client.name, strings.Fields(l.flags+" "+args)...)
		cmd.Dir, cmd.Stderr = m.path("project/src"), &stderr
		out, err := cmd.Output()
		if err != nil {
			m.t.Fatalf("%s %s: %v\n%s", m.client.name, args, err, &stderr)
		}
		check(m.t, json.Unmarshal(out, into))
	}
	servers := map[string]resolvedServer{}
	if m.client.name == "codex" {
		var list []struct {
			Name      string
			Transport resolvedServer
		}
		ask("mcp list --json", &list)
		for _, s := range list {
			servers[s.Name] = s.Transport
		}
		return servers
	}
	var config struct{ MCP map[string]resolvedServer }
	ask("debug config --pure", &config)
	for name, s := range config.MCP {
		if s.Type == "local" { // it keeps, and ignores, the URL of an overridden entry
			s.URL = ""
		}
		servers[name] = s
	}
	return servers
}
