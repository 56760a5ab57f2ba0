// Package pgbouncertest runs Debian's PgBouncer in front of a test's PostgreSQL server.
package pgbouncertest

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/porttest"
)

const program = "/usr/sbin/pgbouncer"

// All clients share one server connection, so each finds any session state that another has left.
const settings = `[databases]
* = host=127.0.0.1 port=%s user=postgres
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %s
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 1
`

// Start pools the transactions for a server on the loopback interface until the test ends.
func Start(t *testing.T, serverPort string) (port string) {
	t.Helper()
	if _, err := os.Stat(program); err != nil {
		t.Skip("PgBouncer is not installed: run .ci/tools --thorough")
	}
	port = strconv.Itoa(porttest.Free(t))
	file := filepath.Join(t.TempDir(), "pgbouncer.ini")
	if err := os.WriteFile(file, fmt.Appendf(nil, settings, serverPort, port), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, file)
	if os.Geteuid() == 0 {
		cmd.Args = append(cmd.Args, "--user=nobody")
	}
	log, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	var last string
	for lines := bufio.NewScanner(log); !strings.Contains(last, "process up"); last = lines.Text() {
		if !lines.Scan() {
			t.Fatalf("PgBouncer exited: %s", last)
		}
	}
	go func() { _, _ = io.Copy(io.Discard, log) }()
	return port
}
