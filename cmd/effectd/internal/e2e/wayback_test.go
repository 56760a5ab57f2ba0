package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A format8Cluster is a ledger that version 0.10.0 has created, on an external server. It keeps its log
// format until `ledger upgrade`.
type format8Cluster struct {
	t            *testing.T
	release, dir string
	server       []string // the flags that name it
}

func newFormat8Cluster(t *testing.T) format8Cluster {
	l := format8Cluster{t: t, release: release10.build(t), dir: filepath.Join(t.TempDir(), "ledger")}
	l.runOnServer(l.release, "init").want(t, 0)
	writeFileInDir(t, l.dir, "effectd.yaml", singleReplicaConfig)
	_, url := startNATS(t, l.runOnServer(l.release, "nats-config", "--store", filepath.Join(l.dir, "nats")).want(t, 0).out)
	l.server = []string{"--nats", url, "--nkey", filepath.Join(l.dir, "keys", "ledger.nk")}
	return l
}

// runOnServer runs a command that needs no node.
func (l format8Cluster) runOnServer(program string, args ...string) cmdResult {
	l.t.Helper()
	return runChildProgram(l.t, program, append(append(args, "--data", l.dir), l.server...)...)
}

func (l format8Cluster) verifyWithRelease() cmdResult {
	l.t.Helper()
	return runChildProgram(l.t, l.release, "verify", "--nats", l.server[1], "--nkey", filepath.Join(l.dir, "keys", "auditor.nk"), "--as", "auditor")
}

func (l format8Cluster) serve(program string) *backgroundCmd {
	l.t.Helper()
	args := append([]string{"serve", "--json", "--data", l.dir, "--console", "off"}, l.server...)
	return startChildProcess(l.t, exec.Command(program, args...)).wantReady(l.t)
}

// A cluster keeps format 8 until it is told to switch. Version 0.10.0 then sends nothing, and gives the reason.
func TestRelease10StopsAtFormat9(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l, service := newFormat8Cluster(t), testkit.StartService(t, nil)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", l.dir)...) }
	writeNewWorkOperation(t, l.dir, service)
	node := l.serve(testkit.Effectd(t))
	do(openNewWorkTask...).want(t, 0)
	do("ledger", "status").want(t, 0).wantStdout(t, "effectd ledger upgrade")
	if got := lastEntry(t, l.dir).V; got != release10.format {
		t.Errorf("log format before the upgrade = %d, want %d", got, release10.format)
	}
	if got := decodeJSON[wire.UpgradeReply](t, do("ledger", "upgrade", "--json").want(t, 0)).Format; got != events.NewestLogFormat {
		t.Errorf("log format after the upgrade = %d, want %d", got, events.NewestLogFormat)
	}
	stopNode(t, node)

	l.verifyWithRelease().want(t, 4).wantStdout(t, "newer version")
	node = startChildProcess(t, exec.Command(l.release, append([]string{"serve", "--json", "--data", l.dir, "--console", "off"}, l.server...)...))
	do(submitNewWork("late", wire.WaitTerminal)...).want(t, 4).wantStderr(t, "newer version")
	stopNode(t, node)
	l.serve(testkit.Effectd(t))
	do(submitNewWork("late", wire.WaitTerminal)...).want(t, 0)
	if n := len(service.Sends()); n != 1 {
		t.Errorf("%d sends, want 1", n)
	}
}
