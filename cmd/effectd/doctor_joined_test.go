package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events/tiertest"
)

// On a node that was set up with `effectd join`, `doctor` does not require any users, policy or
// operations to be configured. It also reports why the node is not ready.
func TestDoctorExplainsWhyJoinedNodeIsNotReady(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	dir, url, own := createLedgerOnExternalServer(t)
	on := []string{"--nats", url, "--nkey", own}
	serve(t, dir, on...)
	second := filepath.Join(t.TempDir(), "second")
	effectd(t, append([]string{"join", "--data", second}, on...)...).want(t, 0)
	appendToFile(t, filepath.Join(second, "effectd.yaml"), longFailoverTimeoutConfig)
	doctor := func(code int, words ...string) {
		t.Helper()
		effectd(t, "doctor", "--data", second).want(t, code).wantStdout(t, words...)
	}
	doctor(0, "heads.key is missing", "not running", "effectd serve --data "+second+" --nats URL --nkey FILE")
	effectd(t, "ledger", "status", "--data", second).want(t, 2).wantStderr(t, "no copy of the ledger's users", "effectd policy fetch")

	key, err := os.ReadFile(filepath.Join(dir, "keys", "heads.key"))
	if err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, second, "keys/heads.key", string(key))
	node := serve(t, second, on...)
	doctor(0, "the signing key is present", "ready, running on "+url)
	stopNode(t, node)

	writeFileInDir(t, second, "effectd.yaml", singleReplicaConfig+"disk_reserve: 1000TiB\n")
	serve(t, second, on...)
	doctor(1, "and disk_reserve is")
}

func TestStandbyWithoutSecretIsReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	dir, url, own := createLedgerOnExternalServer(t)
	setUpChargeService(t, dir)
	on := []string{"--nats", url, "--nkey", own}
	serve(t, dir, on...)
	second := filepath.Join(t.TempDir(), "second")
	effectd(t, append([]string{"join", "--data", second}, on...)...).want(t, 0)
	appendToFile(t, filepath.Join(second, "effectd.yaml"), longFailoverTimeoutConfig+"node: spare\n")
	serve(t, second, on...)
	status := func() string { return effectd(t, "ledger", "status", "--data", dir).out }
	lack := "lacks the secret " + payments.Token + " of operation charge"
	eventually(t, "the status names the node and the secret", func() bool { return containsInOrder(status(), "node spare", lack) })
	for _, data := range []string{dir, second} {
		effectd(t, "doctor", "--data", data).want(t, 1).wantStdout(t, lack)
	}
	supplyChargeSecret(t, second)
	eventually(t, "the warning has ended", func() bool { return !containsInOrder(status(), payments.Token) })
	writeFileInDir(t, second, "secrets/"+payments.Token, "another\n")
	eventually(t, "the status reports another value", func() bool { return containsInOrder(status(), "node spare", "differs", payments.Token) })
	if err := os.Remove(filepath.Join(dir, "secrets", payments.Token)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the status names the leader", func() bool { return containsInOrder(status(), "the leader "+lack, "give node ", "or stop that node") })
}
