package servicetest

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/cmd/effectd/internal/importer"
	"github.com/effectd/effectd/events/tiertest"
)

// An mcpSession is what the official TypeScript client received from a server.
type mcpSession struct {
	Instructions string           `json:"instructions"`
	Tools        []map[string]any `json:"tools"`
	Results      []struct {
		Content    []any `json:"content"`
		Structured any   `json:"structuredContent"`
		IsError    bool  `json:"isError"`
	} `json:"results"`
}

func runMCPSession(t *testing.T, calls string, command ...string) (s mcpSession) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", append([]string{"../../testdata/mcp-session.mjs", installedPath(t, "mcp/node_modules"), calls}, command...)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil || json.Unmarshal(out, &s) != nil {
		t.Fatalf("%v: %v\n%s%s", command, err, out, &stderr)
	}
	return s
}

// toolListSizes returns the size of the tools' names, descriptions and input schemas, and that of
// their whole definitions. It leaves out effectd's own tools.
func (s mcpSession) toolListSizes(t *testing.T) (core, whole float64) {
	for _, tool := range s.Tools {
		if tool["name"] != "budget" && tool["name"] != "effect_status" {
			core += float64(len(must(json.Marshal([]any{tool["name"], tool["description"], tool["inputSchema"]}))(t)))
			whole += float64(len(must(json.Marshal(tool))(t)))
		}
	}
	return core, whole
}

// Each server has at most one read, so its tool list is nearly as large as it can become.
func TestWrappedOfficialServersLookUnchanged(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	files := t.TempDir()
	writeFile(t, files, "image.png", strings.Repeat("\x89PNG\x00", 94_000))
	type server struct{ name, argument, read, readArguments, write, writeArguments string }
	servers := []server{
		{"filesystem", files, "read_media_file", fmt.Sprintf(`"path":"%s/image.png"`, files), "write_file", fmt.Sprintf(`"path":"%s/a","content":"é"`, files)},
		{"memory", "stdio", "search_nodes", `"query":"nothing has this name"`, "open_nodes", `"names":[]`},
		{"everything", "stdio", "get-tiny-image", "", "get-structured-content", `"location":"Chicago"`},
	}
	if tiertest.Pick(false, false, true) {
		servers = append(servers, server{name: "playwright", argument: "--headless"}) // its calls would need a browser
	}
	n, commands := startNode(t, nil), map[string][]string{}
	for _, s := range servers {
		script := "mcp/node_modules/@modelcontextprotocol/server-" + s.name + "/dist/index.js"
		if s.name == "playwright" {
			script = "playwright/node_modules/@playwright/mcp/cli.js"
		}
		commands[s.name] = []string{must(exec.LookPath("node"))(t), installedPath(t, script), s.argument}
		source := importer.Server{Command: commands[s.name], Wrapped: s.name}
		listing := must(importer.Inspect(t.Context(), source, nil, waitTimeout))(t)
		source.Instructions = listing.Instructions
		for _, c := range must(importer.FromTools(source, listing.Tools, s.name+"_"))(t) {
			c.ReadOnly = c.Source == s.read
			writeFile(t, filepath.Join(n.dir, "operations"), c.Name+".yaml", string(must(c.File())(t).Text))
		}
	}
	n.mustRun("policy", "apply")
	for _, s := range servers {
		calls := func(step string) string {
			if s.read == "" {
				return "[]"
			}
			return fmt.Sprintf(`[{"name":%q,"arguments":{%s}},{"name":%q,"arguments":{%s}}]`, s.read, s.readArguments, s.write, step+s.writeArguments)
		}
		want := runMCPSession(t, calls(""), commands[s.name]...)
		got := runMCPSession(t, calls(`"step":"one",`), must(buildProgram())(t), "mcp", "--data", n.dir, "--task", "work", "--server", s.name)

		core, whole := got.toolListSizes(t)
		originalCore, originalWhole := want.toolListSizes(t)
		t.Logf("%s: the tool list grows by the factors %.2f and %.2f", s.name, core/originalCore, whole/originalWhole)
		if len(got.Tools) != len(want.Tools)+2 || core > 1.3*originalCore || whole > 1.5*originalWhole {
			t.Errorf("%s has %d tools, want %d, and factors of at most 1.3 and 1.5", s.name, len(got.Tools), len(want.Tools)+2)
		}
		if !strings.HasPrefix(got.Instructions, want.Instructions) {
			t.Errorf("%s: instructions = %q, want the server's first", s.name, got.Instructions)
		}
		if s.read == "" {
			continue
		}
		write := &got.Results[1]
		write.Content = slices.Delete(write.Content, len(write.Content)-1, len(write.Content)) // effectd's block
		if !reflect.DeepEqual(got.Results, want.Results) || want.Results[0].IsError || want.Results[1].IsError {
			t.Errorf("%s: results = %.500s, want %.500s, without errors", s.name, fmt.Sprint(got.Results), fmt.Sprint(want.Results))
		}
	}
}
