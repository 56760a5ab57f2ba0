//go:build system || soak

package servicetest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// nobody is the user and group of PostgreSQL, which refuses to run as root. The user must be able
// to read bin/services.
const nobody = 65534

// A postgres is a PostgreSQL server that trusts every connection on the loopback interface.
type postgres struct {
	t        *testing.T
	bin, dir string
	address  string
	pid      int
	stop     func()
}

func startPostgres(t *testing.T) *postgres {
	t.Helper()
	return startPostgresFrom(t, installedPath(t, "postgresql/bin"))
}

func startDebianPostgres(t *testing.T) *postgres {
	t.Helper()
	found := must(filepath.Glob("/usr/lib/postgresql/*/bin/initdb"))(t)
	if len(found) == 0 {
		t.Skip("PostgreSQL is not installed: run .ci/tools")
	}
	return startPostgresFrom(t, filepath.Dir(found[0]))
}

func startPostgresFrom(t *testing.T, bin string) *postgres {
	t.Helper()
	p := newPostgres(t, bin)
	p.run(p.command("initdb", "-D", "data", "-U", "postgres", "-A", "trust", "--no-sync"))
	p.start()
	return p
}

// startStandby starts a streaming replica.
func (p *postgres) startStandby() *postgres {
	p.t.Helper()
	standby := newPostgres(p.t, p.bin)
	standby.run(standby.command("pg_basebackup", "-D", "data", "-d", "postgres://postgres@"+p.address, "-R", "-c", "fast", "--no-sync"))
	standby.start()
	return standby
}

func newPostgres(t *testing.T, bin string) *postgres {
	t.Helper()
	p := &postgres{t: t, bin: bin, address: freeAddress()}
	p.dir = must(os.MkdirTemp("", "effectd-postgres-"))(t) // another user cannot enter t.TempDir
	t.Cleanup(func() { os.RemoveAll(p.dir) })
	if os.Geteuid() == 0 {
		check(t, os.Chown(p.dir, nobody, nobody))
	}
	return p
}

func (p *postgres) start() {
	p.t.Helper()
	host, port, _ := net.SplitHostPort(p.address)
	cmd := p.command("postgres", "-D", "data", "-h", host, "-p", port, "-k", "", "-F")
	p.stop = startServer(p.t, cmd, func() bool {
		return p.command("pg_isready", "-h", host, "-p", port, "-U", "postgres").Run() == nil
	})
	p.pid = cmd.Process.Pid
	// A server that is killed leaves its shared memory behind, until the next one starts.
	p.t.Cleanup(func() {
		if p.pid == cmd.Process.Pid {
			p.run(p.command("pg_ctl", "stop", "-D", "data", "-m", "immediate"))
		}
	})
}

// kill kills the server and its backends, each of which has a process group of its own.
func (p *postgres) kill() {
	t := p.t
	t.Helper()
	check(t, syscall.Kill(p.pid, syscall.SIGSTOP))
	eventually(t, "PostgreSQL to stop forking", func() bool { return isInState(p.pid, "T") })
	children := must(os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.pid)))(t)
	for child := range strings.FieldsSeq(string(children)) {
		pid := must(strconv.Atoi(child))(t)
		check(t, syscall.Kill(pid, syscall.SIGKILL))
		eventually(t, "a backend to exit", func() bool { return isInState(pid, "Z") })
	}
	p.stop()
}

// isInState reports whether a process has the given state in /proc, such as "T" for stopped.
func isInState(pid int, state string) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return strings.Contains(string(stat), ") "+state+" ")
}

func (p *postgres) command(program string, args ...string) *exec.Cmd {
	cmd := newServerCommand(p.dir, filepath.Join(p.bin, program), args...)
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	return cmd
}

func (p *postgres) run(cmd *exec.Cmd) string {
	p.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		p.t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// createDatabase creates an empty database, and returns its URL.
func (p *postgres) createDatabase(name string) string {
	p.t.Helper()
	server := "postgres://postgres@" + p.address + "/"
	p.query(server+"postgres", "create database "+name)
	return server + name
}

// query returns one line for each row, with "|" between the columns.
func (p *postgres) query(url, statement string) string {
	p.t.Helper()
	return p.run(p.command("psql", "-qAt", "-c", statement, url))
}
