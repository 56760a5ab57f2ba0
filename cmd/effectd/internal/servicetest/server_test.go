//go:build system || soak

package servicetest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// waitTimeout is the timeout for everything that the tests wait for. A passing test never reaches
// it.
const waitTimeout = 3 * time.Minute

// installedPath returns the absolute path of a file under bin/services. It skips the test if the
// file does not exist.
func installedPath(t testing.TB, name string) string {
	t.Helper()
	path := must(filepath.Abs(filepath.Join("../../../../bin/services", name)))(t)
	if _, err := os.Stat(path); err != nil {
		t.Skipf("%s is not installed: run .ci/services", name)
	}
	return path
}

func writeFile(t testing.TB, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

var (
	firstPort     = 10000 + rand.Int32N(20000)
	usedPortCount atomic.Int32
)

// freeAddress returns an unused loopback address, for servers that cannot report a dynamically
// chosen port. The port is below the ephemeral range, so an outgoing connection cannot claim it
// before the server binds.
func freeAddress() string {
	for {
		address := fmt.Sprintf("127.0.0.1:%d", firstPort+usedPortCount.Add(1))
		if l, err := net.Listen("tcp", address); err == nil {
			l.Close()
			return address
		}
	}
}

// newServerCommand returns a command that runs in dir without the test's environment, so that the
// server inherits neither credentials nor proxy settings.
func newServerCommand(dir, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	return cmd
}

// startServer runs a server until the test ends, and blocks until `ready` returns true. If the test
// fails, the tail of the server's output is logged.
func startServer(t testing.TB, cmd *exec.Cmd, ready func() bool) (stop func()) {
	t.Helper()
	var output bytes.Buffer
	cmd.Stderr = &output
	if cmd.Stdout == nil {
		cmd.Stdout = &output
	}
	check(t, cmd.Start())
	exited := make(chan struct{})
	go func() {
		cmd.Wait()
		close(exited)
	}()
	hasExited := func() bool {
		select {
		case <-exited:
			return true
		default:
			return false
		}
	}
	stop = func() {
		if !hasExited() {
			syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		}
		<-exited
	}
	name := filepath.Base(cmd.Path)
	t.Cleanup(func() {
		stop()
		if t.Failed() {
			t.Logf("output of %s:\n%s", name, output.Bytes()[max(0, output.Len()-3000):])
		}
	})
	eventually(t, name+" to start", func() bool {
		if hasExited() {
			t.Fatalf("%s exited: %s", name, cmd.ProcessState)
		}
		return ready()
	})
	return stop
}

func acceptsConnections(address string) func() bool {
	return func() bool {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err == nil
	}
}

// An apiClient is an HTTP client that tests use to access a server directly, bypassing effectd and
// the relay.
type apiClient struct {
	base      string
	client    *http.Client                       // If nil, plain HTTP is used.
	authorize func(r *http.Request, body string) // If nil, requests are anonymous.
}

type response struct {
	status int
	header http.Header
	body   []byte
}

var plainClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

func (a apiClient) sendRequest(method, path, body string, header ...string) (response, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, a.base+path, strings.NewReader(body))
	if err != nil {
		return response{}, err
	}
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	if a.authorize != nil {
		a.authorize(r, body)
	}
	client := a.client
	if client == nil {
		client = plainClient
	}
	got, err := client.Do(r)
	if err != nil {
		return response{}, err
	}
	defer got.Body.Close()
	content, err := io.ReadAll(got.Body)
	return response{got.StatusCode, got.Header, content}, err
}

// call sends a request, and fails the test unless the response has the given status. The `header`
// arguments are alternating header names and values.
func (a apiClient) call(t *testing.T, status int, method, path, body string, header ...string) response {
	t.Helper()
	got := must(a.sendRequest(method, path, body, header...))(t)
	if got.status != status {
		t.Fatalf("%s %s: status %d, want %d: %s", method, path, got.status, status, got.body)
	}
	return got
}

func (a apiClient) newHealthCheck(path string) func() bool {
	return func() bool {
		got, err := a.sendRequest("GET", path, "")
		return err == nil && got.status == http.StatusOK
	}
}
