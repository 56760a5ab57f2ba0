package servicetest

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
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
}

func startPostgres(t *testing.T) *postgres {
	t.Helper()
	p := &postgres{t: t, bin: installedPath(t, "postgresql/bin"), address: freeAddress()}
	p.dir = must(os.MkdirTemp("", "effectd-postgres-"))(t) // another user cannot enter t.TempDir
	t.Cleanup(func() { os.RemoveAll(p.dir) })
	if os.Geteuid() == 0 {
		check(t, os.Chown(p.dir, nobody, nobody))
	}
	host, port, _ := net.SplitHostPort(p.address)
	p.run(p.command("initdb", "-D", "data", "-U", "postgres", "-A", "trust", "--no-sync"))
	startServer(t, p.command("postgres", "-D", "data", "-h", host, "-p", port, "-k", "", "-F"), func() bool {
		return p.command("pg_isready", "-h", host, "-p", port, "-U", "postgres").Run() == nil
	})
	// A server that is killed leaves its shared memory behind.
	t.Cleanup(func() { p.run(p.command("pg_ctl", "stop", "-D", "data", "-m", "immediate")) })
	return p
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
