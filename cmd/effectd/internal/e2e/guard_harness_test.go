package e2e

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// guardedServerCommand makes the test binary run serveGuardedTools.
const guardedServerCommand = "test-mcp-server"

// serveGuardedTools is an MCP server that appends each write's arguments to the file "performed". The
// tool "slow" responds when the file "finish" exists, "fail" returns an error, "job" a task, and "ask"
// a request to continue.
func serveGuardedTools() {
	os.WriteFile("pid", []byte(strconv.Itoa(os.Getpid())), 0o600)
	performed, _ := os.OpenFile("performed", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	results := map[string]string{"fail": `{"content":[],"isError":true}`, "job": `{"task":{"taskId":"t"}}`,
		"ask": `{"resultType":"input_required"}`,
		"":    `{"tools":[{"name":"look"},{"name":"put"},{"name":"pay"},{"name":"slow"},{"name":"fail"},{"name":"job"}]}`}
	for d := json.NewDecoder(os.Stdin); ; {
		var m struct {
			ID     json.RawMessage
			Params struct {
				Name      string
				Arguments json.RawMessage
			}
		}
		if d.Decode(&m) != nil {
			os.Exit(0)
		}
		if m.Params.Name != "" && m.Params.Name != "look" {
			fmt.Fprintf(performed, "%s\n", m.Params.Arguments)
		}
		for m.Params.Name == "slow" && !exists("finish") {
			time.Sleep(5 * time.Millisecond)
		}
		fmt.Printf(`{"jsonrpc":"2.0","id":%s,"result":%s}`+"\n", m.ID, cmp.Or(results[m.Params.Name], `{"content":[{"type":"text","text":"Done"}]}`))
	}
}

// A guardedProject is a folder and a ledger, for guards that run as child processes of the test binary.
type guardedProject struct {
	dir, data string
	env       []string // more variables for its guards
	program   string   // that runs its guards, if not the test binary
	launch    func(*exec.Cmd) error
}

func newGuardedProject(t testing.TB) guardedProject {
	p := guardedProject{dir: t.TempDir(), data: filepath.Join(t.TempDir(), "effectd")}
	t.Cleanup(func() { exec.Command(testProgram(), "stop", "--data", p.data).Run() })
	return p
}

func testProgram() string {
	program, _ := os.Executable()
	return program
}

type guardSession struct {
	t       testing.TB
	cmd     *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Reader
	outPipe io.Closer
	errs    syncBuffer
	lastID  int
}

// start starts a guard whose server runs below a launcher, as it does with npx.
func (p guardedProject) start(t testing.TB, flags ...string) *guardSession {
	args := append([]string{"guard", "--name", "shop", "--data", p.data, "--read-only", "look"}, flags...)
	return p.startProgram(t, append(args, "--", "sh", "-c", `"$0" "$1"; exit`, testProgram(), guardedServerCommand)...)
}

func (p guardedProject) startProgram(t testing.TB, args ...string) *guardSession {
	s := &guardSession{t: t, cmd: exec.Command(cmp.Or(p.program, testProgram()), args...)}
	s.cmd.Dir, s.cmd.Stderr, s.cmd.Env = p.dir, &s.errs, []string{"PATH=" + os.Getenv("PATH"), "SHOP_TOKEN=hunter2hunter2"}
	s.cmd.Env = append(s.cmd.Env, p.env...)
	s.in, _ = s.cmd.StdinPipe()
	out, _ := s.cmd.StdoutPipe()
	s.out, s.outPipe = bufio.NewReader(out), out
	out.(*os.File).SetReadDeadline(time.Now().Add(waitTimeout))
	if p.launch == nil {
		p.launch = (*exec.Cmd).Start
	}
	if err := p.launch(s.cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.end)
	return s
}

// end closes the session, and waits for every process that shares the guard's standard error.
func (s *guardSession) end() { s.in.Close(); s.cmd.Wait() }

func (s *guardSession) send(tool, step, text string) {
	s.lastID++
	fmt.Fprintf(s.in, `{"jsonrpc":"2.0","id":%d,"method":"tools/call","params":{"name":%q,"arguments":{"step":%q,"text":%q}}}`+"\n", s.lastID, tool, step, text)
}

func (s *guardSession) receive(want ...string) string {
	s.t.Helper()
	line, err := s.out.ReadString('\n')
	for _, words := range want {
		if !strings.Contains(line, words) {
			s.t.Fatalf("reply = %s (%v), want %q\n%s", line, err, words, &s.errs)
		}
	}
	return line
}

func (s *guardSession) call(tool, step, text string, want ...string) string {
	s.t.Helper()
	s.send(tool, step, text)
	return s.receive(want...)
}

func (p guardedProject) run(t *testing.T, args ...string) cmdResult {
	t.Helper()
	return effectd(t, append(args, "--data", p.data)...).want(t, 0)
}

// effect returns the step's effect, which is zero if there is none.
func (p guardedProject) effect(t *testing.T, step string) (x wire.Effect) {
	if r := effectd(t, "get", "--run-id", "guard-shop", "--step", step, "--json", "--data", p.data); r.code == 0 || r.code == int(cli.ExitUnknown) {
		x = decodeJSON[wire.Effect](t, r)
	}
	return x
}

func (p guardedProject) awaitState(t *testing.T, step string, want wire.State) {
	t.Helper()
	eventually(t, "the step "+step+" is "+string(want), func() bool { return p.effect(t, step).State == want })
}

func (p guardedProject) approve(t *testing.T, step string) {
	t.Helper()
	p.awaitState(t, step, wire.StatePrepared)
	p.run(t, "approve", "--yes", "--run-id", "guard-shop", "--step", step)
}

func (p guardedProject) timesPerformed(text string) int {
	performed, _ := os.ReadFile(filepath.Join(p.dir, "performed"))
	return strings.Count(string(performed), `{"text":"`+text+`"}`)
}

func (p guardedProject) wantPerformed(t *testing.T, text string, want int) {
	t.Helper()
	if got := p.timesPerformed(text); got != want {
		t.Fatalf("the server performed %.40q %d times, want %d", text, got, want)
	}
}

func (p guardedProject) nodePID() int {
	info, _ := nodefile.Read(p.data)
	return info.PID
}

func (p guardedProject) serverPID() int {
	text, _ := os.ReadFile(filepath.Join(p.dir, "pid"))
	pid, _ := strconv.Atoi(string(text))
	return pid
}

func signalGuarded(t *testing.T, pid int, signal syscall.Signal) {
	t.Helper()
	if pid <= 1 || syscall.Kill(pid, signal) != nil {
		t.Fatalf("cannot send %v to the process %d", signal, pid)
	}
}
