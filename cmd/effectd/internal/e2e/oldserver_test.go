package e2e

import (
	"bufio"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// announceVersion returns the URL of a proxy through which a NATS server has another version.
func announceVersion(t *testing.T, url, version string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	member := regexp.MustCompile(`"version":"[^"]*"`)
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", strings.TrimPrefix(url, "nats://"))
		if err != nil {
			return
		}
		go func() { _, _ = io.Copy(server, client); _ = server.Close() }()
		for lines := bufio.NewReader(server); err == nil; {
			var line string
			line, err = lines.ReadString('\n')
			if strings.HasPrefix(line, "INFO {") {
				line = member.ReplaceAllString(line, `"version":"`+version+`"`)
			}
			_, _ = io.WriteString(client, line)
		}
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go relay(client)
		}
	}()
	return "nats://" + listener.Addr().String()
}

// A server before 2.15.4 can lose a compressed block, so nothing writes a compressed log to it. The
// ledger stays readable, and both remedies work.
func TestOutdatedServerGetsNoCompressedLog(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const compressed = singleReplicaConfig + "compression: s2\n"
	refusal := []string{"compression: s2", "version 2.15.3", "2.15.4 or later", "compression: none"}
	dir := newLedgerDir(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	writeFileInDir(t, dir, "effectd.yaml", compressed)
	export, key := filepath.Join(t.TempDir(), "log.jsonl"), filepath.Join(dir, "keys", "ledger.nk")
	do("export", "--out", export).want(t, 0)
	_, current := startNATS(t, do("nats-config", "--store", t.TempDir()).want(t, 0).out)
	old := announceVersion(t, current, "2.15.3")

	do("recover", "--export", export, "--nats", old, "--nkey", key).want(t, 1).wantStderr(t, refusal...)
	do("recover", "--export", export, "--nats", current, "--nkey", key).want(t, 0)
	do("serve", "--nats", old, "--nkey", key, "--console", "off").want(t, 1).wantStderr(t, refusal...)
	do("doctor", "--nats", old).want(t, 1).wantStdout(t, refusal...)
	do("verify", "--nats", old, "--nkey", filepath.Join(dir, "keys", "auditor.nk")).want(t, 0)

	node := serve(t, dir, "--nats", current, "--nkey", key)
	if out := do("doctor").out; strings.Contains(out, "2.15.4") {
		t.Errorf("doctor reports a current server, want no diagnosis of its version:\n%s", out)
	}
	stopNode(t, node)

	writeFileInDir(t, dir, "effectd.yaml", singleReplicaConfig)
	node = serve(t, dir, "--nats", old, "--nkey", key)
	do("doctor").want(t, 0).wantStdout(t, "version 2.15.3", "killed", "2.15.4")
	stopNode(t, node)
	if log := node.errs.String(); !strings.Contains(log, "restart each NATS server") {
		t.Errorf("the node's log lacks the step that ends the compression:\n%s", log)
	}
}

func TestOutdatedServerGetsNoNewCompressedLog(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("init", "--nats", "nats://127.0.0.1:1").want(t, 1) // generates the keys
	writeFileInDir(t, dir, "effectd.yaml", singleReplicaConfig+"compression: s2\n")
	_, url := startNATS(t, do("nats-config", "--store", t.TempDir()).want(t, 0).out)
	for _, version := range []string{"2.11.0", "2.14.10", "2.15.3", "2.15.4-RC.1"} {
		do("init", "--nats", announceVersion(t, url, version)).want(t, 1).wantStderr(t, "compression: s2", "version "+version)
	}
	do("init", "--nats", announceVersion(t, url, "2.15.10")).want(t, 0)
}
