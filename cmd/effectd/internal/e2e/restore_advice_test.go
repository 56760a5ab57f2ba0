package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestAdviceToUsersAfterARestoreWorks(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startBackedUpLedger(t, "")
	readKey := func(dir string) string {
		return strings.TrimSpace(effectd(t, "keys", "--ledger", "--data", dir).want(t, 0).out)
	}
	witness := func(dir, key, state string) cmdResult {
		return effectd(t, "witness", "--once", "--data", dir, "--key", key, "--state", state)
	}
	oldKey, state := readKey(l.dir), filepath.Join(t.TempDir(), "witness")
	effectd(t, "receipt", submitCharge(t, l.dir, "witnessed"), "--data", l.dir).want(t, 0)
	witness(l.dir, oldKey, state).want(t, 0)
	accepted := readFile(t, state)
	awaitSettledInBackup(t, l.backup, 1)
	stopNode(t, l.node)

	dir := filepath.Join(t.TempDir(), "restored")
	withRootKey(testRootKey).run(t, "recover", "--data", dir, "--from", l.backup, "--accept-loss").want(t, 0)
	supplyChargeSecret(t, dir)
	for _, name := range []string{"keys/auditor.nk", "keys/producer.nk"} {
		writeFileInDir(t, dir, name, readFile(t, filepath.Join(l.dir, name)))
	}
	effectd(t, "ledger", "confirm-place", "--data", dir).want(t, 0)
	serve(t, dir)
	newKey := readKey(dir)

	const cause = "one possible cause is a restore"
	r := witness(dir, oldKey, state).want(t, 1).wantStdout(t, "CONTRADICTED").wantStderr(t, cause, "only from the owner", "a new file for --state")
	printed := regexp.MustCompile(`effectd (verify .*)`).FindStringSubmatch(r.err)
	if printed == nil || !strings.Contains(printed[1], oldKey) {
		t.Fatalf("the witness printed %s, want a verify command with the old key", r.err)
	}
	effectd(t, splitLikeShell(t, printed[1])...).want(t, 0)
	witness(dir, newKey, state).want(t, 1).wantStderr(t, "after a restore of the ledger", "pass a new file to --state")
	witness(dir, newKey, state+"2").want(t, 0).wantStdout(t, "accepted as the first head")
	if got := readFile(t, state); got != accepted {
		t.Errorf("the old state file has %q, want %q", got, accepted)
	}
	effectd(t, "verify", "--data", dir, "--key", oldKey, "--head", "latest").want(t, 1).wantStderr(t, "not signed by the key", cause)
	effectd(t, "verify", "--data", dir, "--key", newKey, "--head", "latest").want(t, 0)

	node, err := nodefile.Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	effectd(t, "submit", "--nats", node.NATSURL, "--nkey", filepath.Join(dir, "keys", "producer.nk"), "-t", "shop", "-o", "hush", "--run-id", "r",
		"--step", "blocked", `{"name":"a","text":"b"}`).want(t, 1).wantStderr(t, "effectd ledger confirm-place --allow hush --already-sent FILE")
}
