//go:build system || soak

package servicetest

import (
	"bufio"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// A guardLedger is a ledger that the first guard creates.
type guardLedger struct{ *testNode }

func newGuardLedger(t *testing.T) guardLedger {
	l := guardLedger{&testNode{t: t, dir: filepath.Join(t.TempDir(), "ledger")}}
	t.Cleanup(func() { l.run("stop") })
	return l
}

// guardCommand returns the command line of a guarded server whose writes need no approval.
func (l guardLedger) guardCommand(reads string, server []string) []string {
	return append([]string{testkit.Effectd(l.t), "guard", "--name", "tools", reads, "--allow", "*", "--hold", "3m", "--data", l.dir, "--"}, server...)
}

// wantLogged checks that the log is valid, and has exactly the given calls, as "TOOL OUTCOME".
func (l guardLedger) wantLogged(want ...string) {
	l.t.Helper()
	var got []string
	eventually(l.t, "the outcomes to be recorded", func() bool {
		var list wire.List[wire.Effect]
		check(l.t, json.Unmarshal([]byte(l.mustRun("list", "--json")), &list))
		got = nil
		for _, x := range slices.Backward(list.Items) {
			outcome := string(x.Outcome)
			if x.State != wire.StateSettled {
				outcome = string(x.State)
			}
			got = append(got, strings.TrimPrefix(x.Resource, "tools/")+" "+outcome)
		}
		return len(got) >= len(want) && !strings.Contains(fmt.Sprint(got), "dispatched")
	})
	if !slices.Equal(got, want) {
		l.t.Errorf("logged calls = %q, want %q", got, want)
	}
	l.mustRun("verify")
}

// A scriptedClient is the official TypeScript client, in a folder of its own.
type scriptedClient struct {
	t   *testing.T
	dir string
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startScriptedClient(t *testing.T, command []string) *scriptedClient {
	c := &scriptedClient{t: t, dir: t.TempDir()}
	ctx, cancel := context.WithTimeout(context.Background(), 3*waitTimeout)
	c.cmd = exec.CommandContext(ctx, "node", append([]string{"testdata/mcp-session.mjs", installedPath(t, "mcp/node_modules"), c.dir}, command...)...)
	c.cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "AWS_PROFILE=staging", "MEMORY_FILE_PATH=" + c.dir + "/memory.jsonl",
		"EFFECTD_MARKS=off"} // the node's mark would be among the files that are compared
	c.cmd.Stderr, c.cmd.WaitDelay = t.Output(), time.Second
	c.in, c.out = must(c.cmd.StdinPipe())(t), bufio.NewReader(must(c.cmd.StdoutPipe())(t))
	check(t, c.cmd.Start())
	t.Cleanup(func() { c.in.Close(); c.cmd.Wait(); cancel() })
	return c
}

// fileTime matches the time in the names of Playwright's files.
var fileTime = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d-]+Z`)

// do calls a method of mcp-session.mjs, and returns its result with DIR for the client's folder.
func (c *scriptedClient) do(method, params string) string {
	c.t.Helper()
	fmt.Fprintf(c.in, "[%q,%s]\n", method, params)
	result := jsontext.Value(must(c.out.ReadBytes('\n'))(c.t))
	check(c.t, result.Canonicalize())
	return fileTime.ReplaceAllString(strings.ReplaceAll(string(result), c.dir, "DIR"), "TIME")
}

func (c *scriptedClient) readFiles() map[string]string {
	files := map[string]string{}
	check(c.t, fs.WalkDir(os.DirFS(c.dir), ".", func(path string, _ fs.DirEntry, err error) error {
		text, _ := os.ReadFile(filepath.Join(c.dir, path)) // empty for a directory
		files[path] = string(text)
		return err
	}))
	return files
}

// A clientPair runs the same session twice: directly, and through a guard.
type clientPair struct {
	guardLedger
	direct, guarded *scriptedClient
}

func (l guardLedger) startPair(reads string, server ...string) clientPair {
	p := clientPair{l, startScriptedClient(l.t, server), startScriptedClient(l.t, l.guardCommand(reads, server))}
	p.same("greeting", `{}`, "tools")
	own, got := strings.TrimSuffix(p.direct.do("instructions", `{}`), `"`), p.guarded.do("instructions", `{}`)
	if !strings.HasPrefix(got, own) || !strings.Contains(got, "Steps are shared") {
		l.t.Fatalf("instructions = %s, want the server's own, and then the advice on steps", got)
	}
	return p
}

// compare checks that two results are equal. `part` proves that they are not just equal errors.
func (p clientPair) compare(what, guarded, direct, part string) {
	p.t.Helper()
	if guarded != direct {
		p.t.Fatalf("%s through the guard = %.3000s\nwant the server's own %.3000s", what, guarded, direct)
	}
	wantTexts(p.t, what, direct, part)
}

func (p clientPair) same(method, params, part string) {
	p.t.Helper()
	p.compare(method+" "+params, p.guarded.do(method, params), p.direct.do(method, params), part)
}

func formatCall(tool, arguments string) string {
	return fmt.Sprintf(`{"name":%q,"arguments":{%s}}`, tool, strings.TrimSuffix(arguments, ","))
}

func (p clientPair) read(tool, arguments, part string) {
	p.t.Helper()
	p.same("callTool", formatCall(tool, arguments), part)
}

func (p clientPair) write(tool, arguments, part string) {
	p.t.Helper()
	step := fmt.Sprintf(`"step":"step-%d",`, p.steps.Add(1))
	p.compare(tool, p.guarded.do("callTool", formatCall(tool, step+arguments)), p.direct.do("callTool", formatCall(tool, arguments)), part)
}

// await waits for something that the servers do in the background.
func (p clientPair) await(method, params, part string) {
	p.t.Helper()
	for _, c := range []*scriptedClient{p.direct, p.guarded} {
		eventually(p.t, part, func() bool { return strings.Contains(c.do(method, params), part) })
	}
}

// sameTools checks that the lists differ only in a required step for each write, and returns the
// ratio of their sizes. A nil `reads` stands for the server's hints.
func (p clientPair) sameTools(reads ...string) (growth float64) {
	p.t.Helper()
	type object = map[string]any
	var guarded, direct struct {
		Tools []object `json:"tools"`
	}
	guardedText, directText := p.guarded.do("listTools", `{}`), p.direct.do("listTools", `{}`)
	check(p.t, json.Unmarshal([]byte(guardedText), &guarded))
	check(p.t, json.Unmarshal([]byte(directText), &direct))
	if len(guarded.Tools) != len(direct.Tools) || len(direct.Tools) == 0 {
		p.t.Fatalf("tools = %s, want those of %s", guardedText, directText)
	}
	for i, want := range direct.Tools {
		got := guarded.Tools[i]
		hints, _ := want["annotations"].(object)
		isHinted := reads == nil && hints["readOnlyHint"] == true
		if !isHinted && !slices.Contains(reads, want["name"].(string)) {
			schema := want["inputSchema"].(object)
			required, _ := schema["required"].([]any)
			schema["required"] = append(required, "step")
			schema["properties"].(object)["step"] = got["inputSchema"].(object)["properties"].(object)["step"]
		}
		if !reflect.DeepEqual(got, want) {
			p.t.Errorf("tool = %v, want %v", got, want)
		}
	}
	return float64(len(guardedText)) / float64(len(directText))
}

func wantSmallGrowth(t *testing.T, growth float64) {
	t.Helper()
	t.Logf("tools/list grows %.3f times", growth)
	if growth > 1.15 {
		t.Errorf("tools/list grows %.3f times, want at most 1.15", growth)
	}
}

func (p clientPair) sameFiles() {
	p.t.Helper()
	if got, want := p.guarded.readFiles(), p.direct.readFiles(); !reflect.DeepEqual(got, want) {
		p.t.Errorf("files = %.80q, want %.80q", got, want)
	}
}

// An ending ends a guarded session, given the guard's process ID.
type ending func(c *scriptedClient, guard int)

func closeClient(c *scriptedClient, _ int)   { c.in.Close() }
func killClient(c *scriptedClient, _ int)    { c.cmd.Process.Kill() }
func killGuard(_ *scriptedClient, guard int) { syscall.Kill(guard, syscall.SIGKILL) }

// end ends the guarded session, and waits until only the node is left of the processes that the
// client has started, of which there must have been at least `processes`.
func (p clientPair) end(how ending, processes int) {
	p.t.Helper()
	node, parents := must(nodefile.Read(p.dir))(p.t).PID, readParents()
	family := []int{p.guarded.cmd.Process.Pid}
	for i := 0; i < len(family); i++ {
		for pid, parent := range parents {
			if parent == family[i] && pid != node {
				family = append(family, pid)
			}
		}
	}
	family = family[1:]
	if len(family) < processes {
		p.t.Fatalf("the client has %d processes, want at least %d", len(family), processes)
	}
	how(p.guarded, family[0])
	eventually(p.t, fmt.Sprint("the processes ", family, " to exit"), func() bool {
		running := readParents()
		return !slices.ContainsFunc(family, func(pid int) bool { return running[pid] != 0 })
	})
}

var runningProcess = regexp.MustCompile(`^(\d+) \(.*\) [^Z] (\d+) `)

// readParents returns the parent of each running process.
func readParents() map[int]int {
	parents := map[int]int{}
	paths, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range paths {
		text, _ := os.ReadFile(path) // the process may have exited
		if m := runningProcess.FindStringSubmatch(string(text)); m != nil {
			pid, _ := strconv.Atoi(m[1])
			parents[pid], _ = strconv.Atoi(m[2])
		}
	}
	return parents
}
