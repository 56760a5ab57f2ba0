//go:build system || soak

package clienttest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

const readmeCommand = "effectd guard --all --allow '*' --trust-hints --write"

func TestGuardInRealClients(t *testing.T) {
	tiertest.Soak(t)
	findInstalled(t, nodePattern)
	effectd, isIsolated := os.LookupEnv(programVariable)
	if !isIsolated {
		effectd = buildEffectd(t)
	}
	if readme, _ := os.ReadFile("../../../../README.md"); !strings.Contains(string(readme), readmeCommand) {
		t.Errorf("the README lacks %q", readmeCommand)
	}
	for _, c := range clients {
		t.Run(c.name, func(t *testing.T) {
			if findInstalled(t, clientsDir+c.program); !isIsolated {
				runIsolated(t, effectd)
				return
			}
			startLoopback(t)
			m := newMachine(t, c, effectd)
			m.run(c.name, append(strings.Fields(c.add), testProgram(t), serverCommand, m.home)...)
			m.checkUndo() // before a conversation, in which some clients rewrite the file
			m.guardAll()
			m.run("effectd", "stop") // so that the client's guard starts the node
			m.checkQuietWrites()
			m.checkLostResult()
			m.run("effectd", "guard", "--all", "--undo")
			if got := m.read(c.serversFile); strings.Contains(got, `"guard"`) || !strings.Contains(got, serverCommand) {
				t.Errorf("%s after the last --undo = %s, want the server without a guard", c.serversFile, got)
			}
		})
	}
}

func (m *machine) guardAll() {
	m.run("effectd", strings.Fields(strings.ReplaceAll(readmeCommand, "'", ""))[1:]...)
	if got := m.read(m.client.serversFile); !strings.Contains(got, `"guard"`) {
		m.t.Fatalf("%s = %s, want a guard", m.client.serversFile, got)
	}
}

func (m *machine) checkUndo() {
	want := m.read(m.client.serversFile)
	m.guardAll()
	m.run("effectd", "guard", "--all", "--undo")
	if got := m.read(m.client.serversFile); got != want {
		m.t.Fatalf("%s after --undo = %q, want %q", m.client.serversFile, got, want)
	}
}

func (m *machine) checkQuietWrites() {
	c := m.startChat("")
	var want strings.Builder
	for i := range 30 {
		text := fmt.Sprint("note-", i)
		c.appendNote("add-"+text, text)
		c.wantResult("Appended " + text)
		fmt.Fprintln(&want, text)
	}
	node := m.read("state/effectd/lock")
	c.end()
	if notes, opened := m.read("notes"), m.read("opened"); notes != want.String() || opened != "" {
		m.t.Fatalf("notes = %q and links = %q, want each note once and no link", notes, opened)
	}
	if got := m.run("effectd", "list", "--json"); !strings.Contains(got, "add-note-29") {
		m.t.Fatalf("the command line's ledger has %s, want the client's steps", got)
	}
	m.t.Cleanup(func() { // by then, a node that the client had told to stop has been replaced
		if got := m.read("state/effectd/lock"); got != node {
			m.t.Errorf("the node's PID = %s, want %s to outlive the clients", got, node)
		}
	})
}

func (m *machine) checkLostResult() {
	timesPerformed := func() int { return strings.Count(m.read("notes"), "lost\n") }
	notes, err := os.Open(m.path("notes"))
	check(m.t, err)
	defer notes.Close()
	check(m.t, syscall.Flock(int(notes.Fd()), syscall.LOCK_EX))
	c := m.startChat("")
	c.appendNote("first-try", "lost")
	eventually(m.t, "the server has performed the write", func() bool { return timesPerformed() == 1 })
	c.kill()
	check(m.t, syscall.Flock(int(notes.Fd()), syscall.LOCK_UN))
	eventually(m.t, "the write has ended", func() bool {
		return !strings.Contains(m.run("effectd", "list", "--state", "dispatched", "--json"), "first-try")
	})

	c = m.startChat(m.client.resume)
	c.appendNote("second-try", "lost")
	eventually(m.t, "the user's browser shows the retry", func() bool {
		if got := timesPerformed(); got != 1 {
			m.t.Fatalf("the write was performed %d times without a person, want 1", got)
		}
		return strings.HasPrefix(m.read("opened"), ":test http://")
	})
	m.run("effectd", "deny", "--yes", "--run-id", "guard-"+serverName, "--step", "second-try")
	c.wantResult("denied")
	c.appendNote("first-try", "lost")
	c.wantResult("Not performed now")
	c.end()
	if got := timesPerformed(); got != 1 {
		m.t.Errorf("the write was performed %d times, want 1", got)
	}
}
