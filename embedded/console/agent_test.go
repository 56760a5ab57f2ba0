//go:build system || soak

package console_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
)

// A desktop runs the effectd program for one user. Its xdg-open only records the link.
type desktop struct {
	*testing.T
	home, project string
}

func newDesktop(t *testing.T) *desktop {
	home, err := os.MkdirTemp("", "ann") // a short name, because screenshots show it
	if err != nil {
		t.Fatal(err)
	}
	d := &desktop{t, home, filepath.Join(home, "shop")}
	t.Cleanup(func() {
		if node, err := nodefile.Read(d.data()); err == nil && node.PID > 0 {
			_ = syscall.Kill(node.PID, syscall.SIGKILL)
		}
		_ = os.RemoveAll(home)
	})
	testkit.Build(t, "../../cmd/effectd", filepath.Join(home, "effectd"))
	if err := os.Mkdir(d.project, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(home, "xdg-open"), []byte("#!/bin/sh\necho \"$1\" >>\"$HOME/opened\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *desktop) data() string { return filepath.Join(d.home, "state", "effectd") }

func (d *desktop) command(args ...string) *exec.Cmd {
	c := exec.Command(filepath.Join(d.home, "effectd"), args...)
	c.Dir, c.Env = d.project, []string{"HOME=" + d.home, "XDG_STATE_HOME=" + filepath.Dir(d.data()), "DISPLAY=:test", "PATH=" + d.home + ":" + os.Getenv("PATH")}
	return c
}

// effectd runs a command that must succeed, and returns its output.
func (d *desktop) effectd(args ...string) string {
	d.Helper()
	out, err := d.command(args...).CombinedOutput()
	if err != nil {
		d.Fatalf("effectd %v: %v, want success\n%s", args, err, out)
	}
	return string(out)
}

func (d *desktop) openedLinks() []string {
	text, _ := os.ReadFile(filepath.Join(d.home, "opened"))
	return strings.Fields(string(text))
}

func (d *desktop) await(what string, isTrue func() bool) {
	d.Helper()
	for deadline := time.Now().Add(waitTimeout); !isTrue(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			d.Fatalf("timed out, want %s", what)
		}
	}
}

func (d *desktop) wantText(got string, want ...string) {
	d.Helper()
	for _, text := range want {
		if !strings.Contains(got, text) {
			d.Fatalf("got:\n%s\nwant %q in it", got, text)
		}
	}
}

// An agent is an MCP client of one guard. It writes JSON text, so that no number changes.
type agent struct {
	*desktop
	in     io.Writer
	out    *bufio.Reader
	lastID int
}

func (d *desktop) startAgent(args ...string) *agent {
	c := d.command(append([]string{"guard"}, args...)...)
	in, _ := c.StdinPipe()
	out, _ := c.StdoutPipe()
	if err := c.Start(); err != nil {
		d.Fatal(err)
	}
	d.Cleanup(func() { _ = in.Close(); _ = c.Wait() })
	a := &agent{desktop: d, in: in, out: bufio.NewReader(out)}
	a.request("initialize", `{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"test","version":"1"}}`)
	a.wantResult("serverInfo")
	a.notify("initialized", "{}")
	return a
}

func (a *agent) request(method, params string) {
	a.lastID++
	fmt.Fprintf(a.in, `{"jsonrpc":"2.0","id":%d,"method":%q,"params":%s}`+"\n", a.lastID, method, params)
}

func (a *agent) notify(name, params string) {
	fmt.Fprintf(a.in, `{"jsonrpc":"2.0","method":"notifications/%s","params":%s}`+"\n", name, params)
}

func (a *agent) call(tool, step, members string) {
	a.request("tools/call", fmt.Sprintf(`{"name":%q,"arguments":{"step":%q,%s}}`, tool, step, members))
}

// wantResult reads the next message. A guard answers each call by the end of its hold.
func (a *agent) wantResult(want string) string {
	a.Helper()
	line, _ := a.out.ReadString('\n')
	a.wantText(line, want)
	return line
}
