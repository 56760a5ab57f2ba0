package eventlog

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	envStore = "EVENTLOG_TEST_STORE"
	envPort  = "EVENTLOG_TEST_PORT"
)

func TestMain(m *testing.M) {
	if store := os.Getenv(envStore); store != "" {
		serveUntilKilled(store, os.Getenv(envPort))
	}
	cleanup := tiertest.TuneUnlessBenchmarking()
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		cleanup()
		os.Exit(code)
	}))
}

// serveUntilKilled runs a NATS server until the process is killed. It is called in a child process,
// so that tests can simulate a server crash.
func serveUntilKilled(store, port string) {
	n, _ := strconv.Atoi(port)
	srv, err := server.NewServer(newServerOptions(store, n))
	if err != nil {
		panic(err)
	}
	srv.Start()
	if !srv.ReadyForConnections(time.Minute) {
		panic("the server is not ready")
	}
	fmt.Println(srv.ClientURL())
	select {}
}

func newServerOptions(store string, port int, users ...*server.User) *server.Options {
	return &server.Options{
		ServerName: "test", Host: "127.0.0.1", Port: port, JetStream: true, StoreDir: store, SyncAlways: true,
		NoSigs: true, NoLog: true, JetStreamMaxStore: 4 << 30, JetStreamMaxMemory: 64 << 20, Users: users, AuthTimeout: 60,
	}
}

// startServer starts a NATS server that calls fsync after every message. The server is stopped when
// the test ends.
func startServer(t testing.TB, store string, users ...*server.User) *testkit.NATS {
	t.Helper()
	return testkit.StartNATS(t, newServerOptions(store, server.RANDOM_PORT, users...))
}

// connect opens a connection with the options recommended for the log.
func connect(t testing.TB, url string, options ...nats.Option) jetstream.JetStream {
	t.Helper()
	nc, err := nats.Connect(url, append(options, nats.Timeout(time.Minute), nats.ReconnectBufSize(-1), nats.MaxReconnects(-1),
		nats.ReconnectWait(10*time.Millisecond), nats.ReconnectJitter(0, 0))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

func createLog(t testing.TB, url string, cfg Config) *Stream {
	t.Helper()
	s, err := Create(testContext(t), connect(t, url), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// testContext returns a context that times out if the test hangs.
func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// A serverProcess is a NATS server that runs in a child process, so that a test can kill it.
type serverProcess struct {
	url string
	cmd *exec.Cmd
}

func startServerProcess(t *testing.T, store string, port int) *serverProcess {
	t.Helper()
	c := &serverProcess{cmd: exec.Command(os.Args[0], "-test.run=^$")}
	c.cmd.Env = append(os.Environ(), envStore+"="+store, envPort+"="+strconv.Itoa(port))
	c.cmd.Stderr = os.Stderr
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.kill)
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	c.url = strings.TrimSpace(line)
	return c
}

func (c *serverProcess) port(t *testing.T) int {
	n, err := strconv.Atoi(c.url[strings.LastIndex(c.url, ":")+1:])
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func (c *serverProcess) kill() {
	_ = c.cmd.Process.Kill()
	_ = c.cmd.Wait()
}

// messageDir returns the directory of the log's block files.
func messageDir(store string) string {
	return filepath.Join(store, "jetstream", "$G", "streams", wire.LogStream, "msgs")
}

// await polls until the condition is true, and fails the test if that takes too long.
func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx := testContext(t)
	for !holds() {
		if !wait.For(ctx, 10*time.Millisecond) {
			t.Fatal("timed out waiting for: ", what)
		}
	}
}
