//go:build system || soak

package clienttest

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// A chat is one run of a client, in which the test plays the model.
type chat struct {
	*machine
	cmd    *exec.Cmd
	exited chan struct{}
	turn   turn
	call   toolCall // the latest
}

func (m *machine) startChat(flags string) *chat {
	log, err := os.Create(m.path("chat.log"))
	check(m.t, err)
	defer log.Close()
	c := &chat{machine: m, cmd: m.command(m.client.name, strings.Fields(m.client.chat+" "+flags+" go")...), exited: make(chan struct{})}
	c.cmd.Stdout, c.cmd.Stderr, c.cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setsid: true}
	check(m.t, c.cmd.Start())
	go func() { c.cmd.Wait(); close(c.exited) }()
	m.t.Cleanup(c.kill)
	eventually(m.t, "the client offers the server's tool", func() bool {
		c.awaitTurn()
		call, ok := c.turn.findTool()
		if !ok { // Claude Code asks the model while its servers are still connecting
			c.turn.reply <- toolCall{id: call.id, name: "no_such_tool", arguments: object{}}
		}
		return ok
	})
	return c
}

func (c *chat) awaitTurn() {
	c.t.Helper()
	select {
	case c.turn = <-c.model.turns:
		return
	case <-c.exited:
	case <-time.After(waitTimeout):
	}
	c.t.Fatalf("the client did not ask the model; its output is:\n%s", c.read("chat.log"))
}

func (c *chat) appendNote(step, text string) {
	c.call, _ = c.turn.findTool()
	c.call.arguments = object{"step": step, "text": text}
	c.turn.reply <- c.call
}

func (c *chat) wantResult(want string) {
	c.t.Helper()
	c.awaitTurn()
	if got := c.turn.resultOf(c.call); !strings.Contains(got, want) {
		c.t.Fatalf("result of %v = %s, want %q", c.call.arguments, got, want)
	}
}

func (c *chat) end() {
	c.t.Helper()
	c.turn.reply <- toolCall{}
	select {
	case <-c.exited:
	case <-time.After(waitTimeout):
		c.t.Fatalf("the client did not exit; its output is:\n%s", c.read("chat.log"))
	}
}

// kill ends only the client, as a crash does.
func (c *chat) kill() {
	c.cmd.Process.Kill()
	<-c.exited
}
