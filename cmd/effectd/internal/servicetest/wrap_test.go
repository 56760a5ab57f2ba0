//go:build system || soak

package servicetest

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const officialServers = "mcp/node_modules/@modelcontextprotocol/server-"

// A wrappedProject is a project with an MCP configuration, whose owner has a home directory of their
// own. Its node is in the default place.
type wrappedProject struct {
	*testNode
	project, file string
}

func newWrappedProject(t *testing.T, configuration string) *wrappedProject {
	homeDir := t.TempDir()
	p := &wrappedProject{project: filepath.Join(homeDir, "shop"), testNode: &testNode{t: t, dir: filepath.Join(homeDir, ".local/state/effectd")}}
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

func (p *wrappedProject) read(path string) string { return string(must(os.ReadFile(path))(p.t)) }

func (p *wrappedProject) entries() map[string]serverEntry {
	var file struct {
		Servers map[string]serverEntry `json:"mcpServers"`
	}
	check(p.t, json.Unmarshal([]byte(p.read(p.file)), &file))
	return file.Servers
}

// killNode kills the node, and waits until it has gone.
func (p *wrappedProject) killNode() {
	check(p.t, syscall.Kill(must(nodefile.Read(p.dir))(p.t).PID, syscall.SIGKILL))
	eventually(p.t, "the node to exit", func() bool { return home.Unlocked(p.dir) == nil })
}

// A clientSession is the official client's session with one entry.
type clientSession struct {
	p     *wrappedProject
	in    io.Writer
	out   *bufio.Reader
	tools string // the result of tools/list, with the instructions
}

func (p *wrappedProject) connect(e serverEntry) *clientSession {
	t := p.t
	e.Cwd = cmp.Or(e.Cwd, p.project)
	ctx, cancel := context.WithTimeout(context.Background(), 3*waitTimeout)
	cmd := exec.CommandContext(ctx, "node", "testdata/mcp-entry.mjs", installedPath(t, "mcp/node_modules"), string(must(json.Marshal(e))(t)))
	cmd.Env, cmd.Stderr, cmd.WaitDelay = p.env, t.Output(), time.Second
	in := must(cmd.StdinPipe())(t)
	s := &clientSession{p: p, in: in, out: bufio.NewReader(must(cmd.StdoutPipe())(t))}
	check(t, cmd.Start())
	t.Cleanup(func() { in.Close(); cmd.Wait(); cancel() })
	s.tools = must(s.out.ReadString('\n'))(t)
	return s
}

type wrappedResult struct {
	Content    []any `json:"content"`
	Structured any   `json:"structuredContent"`
	IsError    bool  `json:"isError"`
	Meta       struct {
		Effectd struct {
			EffectID string `json:"effect_id"`
			State    string `json:"state"`
		} `json:"effectd"`
	} `json:"_meta"`
}

func (s *clientSession) call(tool, arguments string) (r wrappedResult) {
	t := s.p.t
	t.Helper()
	fmt.Fprintf(s.in, "{\"name\":%q,\"arguments\":%s}\n", tool, arguments)
	check(t, json.Unmarshal(must(s.out.ReadBytes('\n'))(t), &r))
	return r
}

// write requests a write, approves it, and returns its result without effectd's own parts.
func (s *clientSession) write(tool, step, arguments string) wrappedResult {
	p := s.p
	p.t.Helper()
	arguments = fmt.Sprintf(`{"step":%q,%s`, step, arguments[1:])
	waiting := s.call(tool, arguments)
	if waiting.Meta.Effectd.State != "prepared" {
		p.t.Fatalf("%s before the approval = %+v, want a prepared effect", tool, waiting)
	}
	p.mustRun("approve", waiting.Meta.Effectd.EffectID, "--yes", "--data", p.dir)
	p.mustRun("get", waiting.Meta.Effectd.EffectID, "--wait", "terminal", "--timeout", "3m", "--data", p.dir)
	r := s.call(tool, arguments)
	return wrappedResult{Content: r.Content[:len(r.Content)-1], Structured: r.Structured, IsError: r.IsError}
}

func wantSameResult(t *testing.T, tool string, wrapped, direct wrappedResult) {
	t.Helper()
	if !reflect.DeepEqual(wrapped, direct) || len(direct.Content) == 0 {
		t.Errorf("%s through effectd = %.500v, want the server's own %.500v", tool, wrapped, direct)
	}
}

// wantSimilarTools checks a wrapped server's instructions, and the names and sizes of its tools,
// against the original ones.
func wantSimilarTools(t *testing.T, wrapped, direct *clientSession) {
	t.Helper()
	var instructions []string
	measure := func(s *clientSession) (names []string, essential, whole float64) {
		var list struct {
			Instructions string                      `json:"instructions"`
			Tools        []map[string]jsontext.Value `json:"tools"`
		}
		check(t, json.Unmarshal([]byte(s.tools), &list))
		instructions = append(instructions, list.Instructions)
		for _, tool := range list.Tools {
			if name := string(tool["name"]); name != `"budget"` && name != `"effect_status"` {
				names = append(names, name)
				essential += float64(len(name) + len(tool["description"]) + len(tool["inputSchema"]))
				whole += float64(len(must(json.Marshal(tool))(t)))
			}
		}
		return slices.Sorted(slices.Values(names)), essential, whole
	}
	names, essential, whole := measure(wrapped)
	wantNames, directEssential, directWhole := measure(direct)
	if !strings.HasPrefix(instructions[0], instructions[1]) {
		t.Errorf("instructions = %q, want the server's first", instructions[0])
	}
	t.Logf("%d tools: names, descriptions and input schemas grow %.2f times, and the list %.2f times", len(names), essential/directEssential, whole/directWhole)
	if !slices.Equal(names, wantNames) || essential > 1.3*directEssential || whole > 1.5*directWhole {
		t.Errorf("tools = %s, want %s, and a growth of at most 1.3 and 1.5 times", names, wantNames)
	}
}

func TestWrapOfficialServers(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const secret = "hunter2-of-everything"
	original := fmt.Sprintf(`{
	"mcpServers": {
		"files": {"command": "node", "args": [%q, "files"]},
		"memory": {"command": "node", "args": [%q], "env": {"MEMORY_FILE_PATH": "${HOME}/memory.jsonl"}},
		"everything": {"command": "node", "args": [%q], "env": {"API_KEY": %q, "NODE_ENV": "test"}},
		"leaky": {"command": "node", "args": ["server.js", "--token", "hunter3"]}
	}
}`, installedPath(t, officialServers+"filesystem/dist/index.js"), installedPath(t, officialServers+"memory/dist/index.js"),
		installedPath(t, officialServers+"everything/dist/index.js"), secret)
	p := newWrappedProject(t, original)
	writeFile(t, p.project, "files/note.txt", "buy milk")
	writeFile(t, p.project, "files/image.png", strings.Repeat("\x89PNG\x00", 94_000))
	before := p.entries()
	// Few tools are reads, so the tool lists are nearly as large as they can become.
	report := p.mustRun("wrap", p.file, "--read-only", "read_text_file,read_media_file,read_graph,get-tiny-image,get-structured-content,get-env", "--write", "--timeout", "3m")
	for _, want := range []string{"leaky was left as it was: its argument 3", "everything: its resources and prompts", "can bypass", "/invitations/"} {
		if !strings.Contains(report, want) {
			t.Errorf("the report does not contain %q:\n%s", want, report)
		}
	}
	wrapped, after, console := p.read(p.file), p.entries(), must(nodefile.Read(p.dir))(t).Console
	invitation := must(http.Get(regexp.MustCompile(`http\S+/invitations/\S+`).FindString(report)))(t)
	if invitation.Body.Close(); invitation.StatusCode != http.StatusOK {
		t.Errorf("the invitation's status = %d, want 200", invitation.StatusCode)
	}
	p.mustRun("stop")

	// Ten entries that start at once start one node.
	var clients sync.WaitGroup
	for range 10 {
		clients.Go(func() {
			if out, err := exec.Command(after["files"].Command, after["files"].Args...).CombinedOutput(); err != nil {
				t.Errorf("the entry failed: %v\n%s", err, out)
			}
		})
	}
	clients.Wait()
	// A node serves requests before it prints this line.
	const ready = "effectd serves ledger"
	eventually(t, "the node to print that it is ready", func() bool { return strings.Count(p.read(p.dir+"/node.log"), ready) >= 2 })
	if log := p.read(p.dir + "/node.log"); strings.Count(log, ready) != 2 || strings.Contains(log, home.ErrLocked.Error()) {
		t.Errorf("want one start by wrap and one by the entries, got:\n%s", log)
	}
	p.killNode()

	before["memory"].Env["MEMORY_FILE_PATH"] = p.project + "/direct.jsonl"
	sessions, direct := map[string]*clientSession{}, map[string]*clientSession{}
	for _, name := range []string{"files", "memory", "everything"} {
		sessions[name], direct[name] = p.connect(after[name]), p.connect(before[name])
		wantSimilarTools(t, sessions[name], direct[name])
	}
	const anna, plan = `{"entities":[{"name":"Anna","entityType":"person","observations":[]}]}`, `{"path":"plan.txt","content":"hello"}`
	wantSameResult(t, "create_entities", sessions["memory"].write("create_entities", "first", anna), direct["memory"].call("create_entities", anna))
	written := sessions["files"].write("write_file", "first", plan)
	if got := p.read(p.project + "/files/plan.txt"); got != "hello" {
		t.Errorf("plan.txt = %q, want hello", got)
	}
	wantSameResult(t, "write_file", written, direct["files"].call("write_file", plan))
	for _, read := range [][3]string{{"files", "read_text_file", `{"path":"note.txt"}`}, {"files", "read_text_file", `{"path":"missing"}`},
		{"files", "read_media_file", `{"path":"image.png"}`}, {"memory", "read_graph", `{}`}, {"everything", "get-tiny-image", `{}`},
		{"everything", "get-structured-content", `{"location":"Chicago"}`}} {
		wantSameResult(t, read[1], sessions[read[0]].call(read[1], read[2]), direct[read[0]].call(read[1], read[2]))
	}
	env := fmt.Sprint(sessions["everything"].call("get-env", `{}`).Content)
	for _, want := range []string{`"API_KEY": "[secret `, `"NODE_ENV": "test"`, `"HOME": "` + filepath.Dir(p.project)} {
		if !strings.Contains(env, want) {
			t.Errorf("the server's environment = %s, want it to contain %s", env, want)
		}
	}

	// A running entry starts the node again, even if the console's address has been taken.
	check(t, os.Remove(p.project+"/files/plan.txt"))
	p.killNode()
	if got := must(nodefile.Read(p.dir))(t).Console; got != console {
		t.Errorf("the console after two restarts = %s, want %s, where the passkeys work", got, console)
	}
	eventually(t, "the console's port to be free", func() bool {
		l, err := net.Listen("tcp", strings.Replace(console, "http://localhost", "127.0.0.1", 1))
		if err == nil {
			t.Cleanup(func() { l.Close() })
		}
		return err == nil
	})
	repeat := sessions["files"].call("write_file", `{"step":"first",`+plan[1:])
	if _, err := os.Stat(p.project + "/files/plan.txt"); err == nil || !reflect.DeepEqual(repeat.Content[0], written.Content[0]) {
		t.Errorf("a repeated step = %+v, want the stored result and no second write", repeat)
	}

	if log := p.mustRun("export", "--data", p.dir); strings.Contains(log+wrapped, secret) || strings.Contains(log, "hunter3") || !strings.Contains(log, "API_KEY") {
		t.Error("want the secret's name in the log, but no credential in the log or the configuration")
	}
	p.wantNotStored(secret)
	p.mustRun("verify", "--data", p.dir)
	if p.mustRun("unwrap", p.file); p.read(p.file) != original {
		t.Errorf("the unwrapped file = %s, want %s", p.read(p.file), original)
	}
}

// A project is moved while a call waits. Its server is given the new folder, and keeps its steps.
func TestWrapMovedProject(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p := newWrappedProject(t, fmt.Sprintf(`{"mcpServers": {"files": {"command": "node", "args": [%q, "files"]}}}`, installedPath(t, officialServers+"filesystem/dist/index.js")))
	wantOutput := func(r commandResult, code int, want string) {
		t.Helper()
		if r.code != code || !strings.Contains(r.stdout+r.stderr, want) {
			t.Errorf("exit code = %d, want %d and %q in:\n%s%s", r.code, code, want, r.stdout, r.stderr)
		}
	}
	wrap := func(flags ...string) commandResult {
		return p.run(append([]string{"wrap", p.file, "--timeout", "3m"}, flags...)...)
	}
	wantOutput(wrap("--read-only", "list_directory", "--write"), 0, "Updated")
	entry, wrapped := p.entries()["files"], p.read(p.file)
	s := p.connect(entry)
	written := s.write("write_file", "first", `{"path":"plan.txt","content":"hello"}`)
	waiting := s.call("create_directory", `{"step":"second","path":"new"}`).Meta.Effectd.EffectID

	check(t, os.Remove(p.project+"/files/plan.txt"))
	check(t, os.Rename(p.project, p.project+"2"))
	p.project += "2"
	p.file = p.project + "/.mcp.json"
	wantOutput(wrap(), 1, "would cancel waiting calls (1)")
	wantOutput(p.run("pending", "--data", p.dir), 0, waiting)
	wantOutput(wrap("--write"), 0, "Canceled the waiting call "+waiting)
	if p.read(p.file) != wrapped {
		t.Errorf("the moved file = %s, want the same entry", p.read(p.file))
	}
	repeat := s.call("write_file", `{"step":"first","path":"plan.txt","content":"hello"}`)
	if _, err := os.Stat(p.project + "/files/plan.txt"); err == nil || !reflect.DeepEqual(repeat.Content[0], written.Content[0]) {
		t.Errorf("a repeated step = %+v, want the stored result and no second write", repeat)
	}

	entry.Args[slices.Index(entry.Args, "--entry")+1] = "of-another-ledger"
	wantOutput(p.run(entry.Args...), 1, "another ledger")
	wantOutput(p.run("unwrap", p.file), 0, "you can then delete "+p.dir)
	wantOutput(p.run("stop"), 0, p.dir+".\n")
}

// A server's arguments change, and then its task is replaced. Neither sends a step again.
func TestWrapChangedServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p := newWrappedProject(t, fmt.Sprintf(`{"mcpServers": {"files": {"command": "node", "args": [%q, "files"]}}}`, installedPath(t, officialServers+"filesystem/dist/index.js")))
	wrap := func(code int, want string, flags ...string) {
		t.Helper()
		if r := p.run(append([]string{"wrap", p.file, "--write", "--timeout", "3m"}, flags...)...); r.code != code || !strings.Contains(r.stdout+r.stderr, want) {
			t.Fatalf("exit code = %d, want %d and %q in:\n%s%s", r.code, code, want, r.stdout, r.stderr)
		}
	}
	wrap(0, "Updated")
	s := p.connect(p.entries()["files"])
	s.write("write_file", "first", `{"path":"plan.txt","content":"hello"}`)
	p.mustRun("unwrap", p.file)
	writeFile(t, p.project, ".mcp.json", strings.Replace(p.read(p.file), `"files"]`, `"./files"]`, 1))
	wrap(1, `--same-as files=files`)
	waiting := s.call("create_directory", `{"step":"second","path":"new"}`).Meta.Effectd.EffectID
	wrap(1, waiting+" (step second, waiting)")
	wrap(0, "Canceled the waiting call "+waiting, "--same-as", "files=files")
	if pending := p.mustRun("pending", "--data", p.dir); strings.Contains(pending, waiting) {
		t.Errorf("pending = %s, want no call of the replaced server", pending)
	}
	p.mustRun("task", "close", "agent-shop", "--reason", "over", "--data", p.dir)
	wrap(0, "can no longer use the task")
	s = p.connect(p.entries()["files"])
	if r := s.call("write_file", `{"step":"first","path":"plan.txt","content":"hello"}`); !strings.Contains(fmt.Sprint(r.Content), "NOT done") {
		t.Errorf("a repeated step = %+v, want it refused with the earlier outcome", r)
	}
	s.write("write_file", "third", `{"path":"more.txt","content":"hello"}`)

	// A user that is added again cannot continue the earlier runs.
	p.mustRun("user", "remove", "agent-shop", "--data", p.dir)
	wrap(1, "agent-shop was removed")
	wrap(0, "was added again", "--new-operations", "files")
	p.connect(p.entries()["files"]).write("write_file", "fourth", `{"path":"last.txt","content":"hello"}`)
}

func TestWrapPlaywright(t *testing.T) {
	tiertest.Soak(t)
	browser, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("chromium is not installed: run .ci/tools")
	}
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "<html><title>Shop</title><h1>Milk</h1>")
	}))
	defer site.Close()
	p := newWrappedProject(t, fmt.Sprintf(`{"mcpServers": {"browser": {"command": "node", "args": [%q, "--headless", "--isolated", "--no-sandbox", "--executable-path", %q]}}}`,
		installedPath(t, "playwright/node_modules/@playwright/mcp/cli.js"), browser))
	direct := p.connect(p.entries()["browser"])
	p.mustRun("wrap", p.file, "--trust-hints", "--write")
	p.mustRun("stop")
	wrapped := p.connect(p.entries()["browser"])
	wantSimilarTools(t, wrapped, direct)
	navigate := fmt.Sprintf(`{"url":%q}`, site.URL)
	if a, b := wrapped.write("browser_navigate", "open", navigate), direct.call("browser_navigate", navigate); a.IsError || b.IsError {
		t.Fatalf("browser_navigate = %v, and directly %v; want no error", a, b)
	}
	const title = `{"function":"() => document.title"}`
	wantSameResult(t, "browser_evaluate", wrapped.write("browser_evaluate", "title", title), direct.call("browser_evaluate", title))
	wantSameResult(t, "browser_snapshot", wrapped.call("browser_snapshot", `{}`), direct.call("browser_snapshot", `{}`))
	// The text names a file after the current time, so only the images are compared.
	a, b := wrapped.call("browser_take_screenshot", `{}`), direct.call("browser_take_screenshot", `{}`)
	wantSameResult(t, "browser_take_screenshot", wrappedResult{Content: a.Content[1:]}, wrappedResult{Content: b.Content[1:]})
}
