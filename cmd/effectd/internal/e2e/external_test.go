package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// requireNATSServer returns the path of the standalone server, which is built next to the effectd
// binary.
func requireNATSServer(t *testing.T) string {
	t.Helper()
	testkit.Effectd(t)
	return testkit.NATSBinary(t)
}

// longAuthTimeoutConfig raises a server's authentication timeout, because a client can take longer
// than the default of two seconds on a busy machine.
const longAuthTimeoutConfig = "\nauthorization { timeout: 60 }\n"

// startNATS starts a standalone NATS server with the given configuration, which normally comes from
// `effectd nats-config`. It returns the running process and the server's URL.
func startNATS(t *testing.T, config string) (*backgroundCmd, string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "effectd.conf")
	config += longAuthTimeoutConfig
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	const listening = "Listening for client connections on "
	s := startAndWaitForOutput(t, exec.Command("sh", "-c", `exec "$0" "$@" 2>&1`, requireNATSServer(t), "-c", file, "-a", "127.0.0.1", "-p", "-1"), listening)
	_, address, _ := strings.Cut(s.first, listening)
	return s, "nats://" + address
}

// A ledger can be set up on an external server from scratch, with each command printing the next
// step (specification sections 2, 12).
func TestSetupOnExternalServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	dir := filepath.Join(t.TempDir(), "data")
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }

	// Try first without a server, and then with a server configured for another ledger.
	do("init", "--nats", "nats://127.0.0.1:1").want(t, 1).wantStderr(t, "effectd nats-config --data "+dir, "effectd init --data "+dir+" --nats nats://127.0.0.1:1", "replicas: 1 in "+dir)
	store := t.TempDir()
	config := do("nats-config", "--store", store).want(t, 0).out
	_, foreign := startNATS(t, effectd(t, "nats-config", "--data", newLedgerDir(t), "--store", t.TempDir()).want(t, 0).out)
	do("init", "--nats", foreign).want(t, 1).wantStderr(t, "Authorization Violation", "effectd nats-config")
	do("serve", "--listen", "127.0.0.1:0").want(t, 1).wantStderr(t, "effectd init")

	server, url := startNATS(t, config)
	do("init", "--nats", url).want(t, 1).wantStderr(t, "configured number of log replicas", "replicas: 1 in "+dir)
	if err := os.WriteFile(filepath.Join(dir, "effectd.yaml"), []byte(singleReplicaConfig), 0o600); err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(dir, "keys", "ledger.nk")
	if r := do("init", "--nats", url).want(t, 0); !strings.Contains(r.out, "effectd serve --data "+dir+" --nats "+url+" --nkey "+key) {
		t.Errorf("init: %s", r.out)
	}
	if again := do("nats-config").want(t, 0).out; !strings.Contains(config, again[strings.Index(again, "accounts {"):]) {
		t.Error("the keys from the unfinished init were not reused")
	}
	do("init", "--nats", url).want(t, 0).wantStdout(t, "already exists")
	do("init").want(t, 1).wantStderr(t, "already exists", "--nats")
	do("init", "--nats", foreign).want(t, 1).wantStderr(t, "already exists", "Authorization Violation")

	service := setUpChargeService(t, dir)
	node := serve(t, dir, "--nats", url, "--nkey", key)
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	submitted := do("submit", "--json", "-t", "shop", "-o", "charge", "--wait", "terminal", "--timeout", "20s", `{"account":"alice","amount":100}`)
	if e := decodeJSON[wire.Effect](t, submitted.want(t, 0)); e.State != wire.StateSettled || e.Outcome != events.OutcomeSucceeded {
		t.Fatalf("%+v", e)
	}
	if n, _ := service.Charged("alice"); n != 1 {
		t.Errorf("alice is charged %d times", n)
	}
	do("verify").want(t, 0)
	if r := do("doctor").want(t, 0); strings.Contains(r.out, "fault") || !strings.Contains(r.out, "trusted, dispatching") {
		t.Error(r.out)
	}
	do("user", "add", "second", "--role", "operator").want(t, 1).wantStderr(t, "effectd nats-config --data "+dir)
	if r := do("nats-config").want(t, 0); !strings.Contains(r.out, "main/second") {
		t.Error(r.out)
	}
	do("user", "remove", "second").want(t, 0).wantStderr(t, "effectd nats-config --data "+dir)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}

	auditor := []string{"verify", "--json", "--nats", url, "--nkey", filepath.Join(dir, "keys", "auditor.nk")}
	before := effectd(t, auditor...).want(t, 0).out
	do("verify").want(t, 1).wantStderr(t, "external NATS server", "--nats")
	do("doctor").want(t, 0)
	do("rebuild", "--nats", url, "--nkey", key).want(t, 0)
	for _, command := range []string{"status", "restart"} {
		do("ledger", command).want(t, 4).wantStderr(t, "effectd serve --data "+dir+" --nats URL --nkey "+key)
	}

	// An attempt to create a second ledger on the same server fails and leaves the log unchanged,
	// even if it uses the first ledger's key.
	other := filepath.Join(t.TempDir(), "other")
	for range 2 {
		effectd(t, "init", "--data", other, "--nats", url, "--nkey", key).want(t, 1).wantStderr(t, "stream exists", "another ledger")
	}
	if after := effectd(t, auditor...).want(t, 0).out; after != before {
		t.Errorf("the log was\n%s\nand is\n%s", before, after)
	}
	server.signalAndWait(t, syscall.SIGTERM)
	do("serve", "--nats", url, "--nkey", key).want(t, 1).wantStderr(t, "cannot use the NATS server for this ledger")

	// Under another account name the log seems to be missing, and the previous name brings it back.
	server, url = startNATS(t, do("nats-config", "--store", store, "--account", "RENAMED").want(t, 0).out)
	node = invocation{}.start(t, "serve", "--data", dir, "--nats", url, "--console", "off", "--json")
	eventually(t, "the node suspects the account", func() bool { return strings.Contains(node.errs.String(), "same --account") })
	node.signalAndWait(t, syscall.SIGTERM)
	server.signalAndWait(t, syscall.SIGTERM)
	server, url = startNATS(t, config)
	node = serveInChildProcess(t, dir, "--nats", url)
	awaitLeader(t, "--data", dir)
	node.signalAndWait(t, syscall.SIGKILL)
	server.signalAndWait(t, syscall.SIGTERM)
	do("ledger", "status").want(t, 4).wantStderr(t, "effectd serve --data "+dir+" --nats "+url+" --nkey "+key)
}

// awaitLeader polls `ledger status` until it reports a leader that is dispatching effects. The
// flags tell the command how to connect to the ledger.
func awaitLeader(t *testing.T, flags ...string) {
	t.Helper()
	eventually(t, "a node is the leader", func() bool {
		r := effectd(t, append([]string{"ledger", "status", "--json"}, flags...)...)
		status := decodeJSON[wire.Status](t, r)
		return r.code == 0 && !status.Standby && status.Dispatching
	})
}

// singleReplicaConfig is the configuration for nodes on an external server. These tests stop
// leaders gracefully, so the long failover timeout serves only to prevent a spurious failover if
// the machine stalls.
const singleReplicaConfig = "replicas: 1\n" + longFailoverTimeoutConfig

const longFailoverTimeoutConfig = "failover_timeout: 30s\n"
