package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// newDesktopProject returns a project whose guards get only HOME and PATH, and a user who also has
// XDG_STATE_HOME and DISPLAY. The browser writes its display to the file "opened".
func newDesktopProject(t *testing.T) (guardedProject, invocation) {
	p := newGuardedProject(t)
	p.env = []string{"HOME=" + p.dir, "PATH=" + p.dir}
	os.WriteFile(filepath.Join(p.dir, "xdg-open"), []byte("#!/bin/sh\necho $DISPLAY >opened\n"), 0o700)
	t.Cleanup(func() {
		exec.Command(testProgram(), "stop", "--data", filepath.Join(p.dir, ".local/state/effectd")).Run()
	})
	return p, invocation{dir: p.dir, env: map[string]string{"HOME": p.dir, "XDG_STATE_HOME": filepath.Dir(p.data), "DISPLAY": ":test"}}
}

func (p guardedProject) startWithoutData(t *testing.T) *guardSession {
	return p.startProgram(t, "guard", "--name", "shop", "--allow", "put", "--", testProgram(), guardedServerCommand)
}

func TestGuardWithoutVariablesFindsLedgerAndDesktop(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p, user := newDesktopProject(t)
	os.WriteFile(filepath.Join(p.dir, ".mcp.json"), []byte(`{"mcpServers":{"shop":{"command":"shop"}}}`), 0o600)
	user.run(t, "guard", ".mcp.json", "--write").want(t, 0)
	user.run(t, "stop").want(t, 0)

	s := p.startWithoutData(t)
	s.send("pay", "one", "1")
	eventually(t, "the browser opens on the user's display", func() bool {
		display, _ := os.ReadFile(filepath.Join(p.dir, "opened"))
		return string(display) == ":test\n"
	})
	p.approve(t, "one")
	s.receive("Done")
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.nodePID()))
	if err != nil || strings.Contains(string(status), fmt.Sprintf("PPid:\t%d\n", s.cmd.Process.Pid)) {
		t.Errorf("the node's status = %s (%v), want another parent than the guard", status, err)
	}
}

func TestGuardWithoutVariablesKeepsItsSteps(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	p, user := newDesktopProject(t)
	p.startWithoutData(t).call("put", "earlier", "1", "Done")
	user.run(t, "list", "--json").want(t, 0).wantStdout(t, "earlier")

	p.startProgram(t, "guard", "--name", "shop", "--allow", "put", "--data", p.data, "--", testProgram(), guardedServerCommand).call("put", "later", "2", "Done")
	user.run(t, "list", "--json").want(t, 0).wantStdout(t, "later").wantStderr(t, "another ledger")
	p.startWithoutData(t).call("put", "earlier", "1", "Not performed now")
}
