//go:build system || soak

package servicetest

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const officialServers = "mcp/node_modules/@modelcontextprotocol/server-"

// An mcpProject is a project with an MCP configuration, whose owner has a home directory of their
// own. Its node is in the default place.
type mcpProject struct {
	*testNode
	project, file string
}

func newMCPProject(t *testing.T, configuration string) *mcpProject {
	homeDir := t.TempDir()
	p := &mcpProject{project: filepath.Join(homeDir, "shop"), testNode: &testNode{t: t, dir: filepath.Join(homeDir, ".local/state/effectd")}}
	p.env = []string{"HOME=" + homeDir, "PATH=" + os.Getenv("PATH"), "EFFECTD_DATA="}
	check(t, os.MkdirAll(p.project+"/files", 0o700))
	p.file = writeFile(t, p.project, ".mcp.json", configuration)
	t.Cleanup(func() { p.run("stop") })
	return p
}

type serverEntry struct {
	Command string            `json:"command"`
	Args    []string          `json:"args"`
	Env     map[string]string `json:"env,omitempty"`
	Cwd     string            `json:"cwd,omitzero"`
}

func (p *mcpProject) read(path string) string { return string(must(os.ReadFile(path))(p.t)) }

func (p *mcpProject) entries() map[string]serverEntry {
	var file struct {
		Servers map[string]serverEntry `json:"mcpServers"`
	}
	check(p.t, json.Unmarshal([]byte(p.read(p.file)), &file))
	return file.Servers
}

// A clientSession is the official client's session with one entry.
type clientSession struct {
	p   *mcpProject
	in  io.Writer
	out *bufio.Reader
}

func (p *mcpProject) connect(e serverEntry) *clientSession {
	t := p.t
	e.Cwd = cmp.Or(e.Cwd, p.project)
	ctx, cancel := context.WithTimeout(context.Background(), 3*waitTimeout)
	cmd := exec.CommandContext(ctx, "node", "testdata/mcp-entry.mjs", installedPath(t, "mcp/node_modules"), string(must(json.Marshal(e))(t)))
	cmd.Env, cmd.Stderr, cmd.WaitDelay = p.env, t.Output(), time.Second
	in := must(cmd.StdinPipe())(t)
	s := &clientSession{p: p, in: in, out: bufio.NewReader(must(cmd.StdoutPipe())(t))}
	check(t, cmd.Start())
	t.Cleanup(func() { in.Close(); cmd.Wait(); cancel() })
	must(s.out.ReadString('\n'))(t) // the list of tools
	return s
}

type entryResult struct {
	Content []any `json:"content"`
	IsError bool  `json:"isError"`
}

func (s *clientSession) call(tool, arguments string) (r entryResult) {
	t := s.p.t
	t.Helper()
	fmt.Fprintf(s.in, "{\"name\":%q,\"arguments\":%s}\n", tool, arguments)
	check(t, json.Unmarshal(must(s.out.ReadBytes('\n'))(t), &r))
	return r
}

func wantTexts(t *testing.T, what string, value any, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if got := fmt.Sprint(value); !strings.Contains(got, want) {
			t.Errorf("%s = %.3000s, want it to contain %q", what, got, want)
		}
	}
}
