package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A restore whose output was lost shows it again, but an old drill does not pass for a restore.
func TestRepeatedRestoreShowsItsSteps(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l, owner, dir := startBackedUpLedger(t, ""), withRootKey(testRootKey), filepath.Join(t.TempDir(), "new")
	stopNode(t, l.node)
	effectd(t, "recover", "--data", dir, "--from", l.backup, "--spare").want(t, 0)
	spare := copyDirWithCp(t, filepath.Join(dir, "spare-state"))
	restore := []string{"recover", "--data", dir, "--from", l.backup, "--accept-loss"}
	first := owner.run(t, restore...).want(t, 0).wantStdout(t, "--take-backup").out
	if err := os.Rename(spare, filepath.Join(dir, "spare-state")); err != nil { // a kill can precede its removal
		t.Fatal(err)
	}
	if again := owner.run(t, restore...).want(t, 0).wantStderr(t, "already been restored").out; again != first {
		t.Errorf("the repeat printed\n%s\nwant\n%s", again, first)
	}
	if exists(filepath.Join(dir, "spare-state")) {
		t.Error("the spare is still there, want it removed")
	}
	owner.run(t, append(restore, "--config", t.TempDir())...).want(t, 1).wantStderr(t, "a ledger already exists")

	owner.serve(t, l.dir)
	submitPayment(t, l.dir, "later")
	awaitSettledInBackup(t, l.backup, 1)
	owner.run(t, restore...).want(t, 1).wantStderr(t, "a ledger already exists")
}

// Only a confirmation that takes the backup uses the lost node's directories, which may have survived.
func TestRestoreReturnsToSurvivingDirectories(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l, owner, root := startBackedUpLedger(t, ""), withRootKey(testRootKey), t.TempDir()
	stopNode(t, l.node)
	config, anchor, dir := filepath.Join(root, "config"), filepath.Join(root, "anchor"), filepath.Join(root, "new")
	if err := os.Mkdir(config, 0o700); err != nil {
		t.Fatal(err)
	}
	moves := map[string]string{"anchor": root, "effectd.yaml": config, "policy.cedar": config, "operations": config, "secrets": config, "users.yaml": config}
	for name, to := range moves {
		if err := os.Rename(filepath.Join(l.dir, name), filepath.Join(to, name)); err != nil {
			t.Fatal(err)
		}
	}
	node := owner.serve(t, l.dir, "--config", config, "--anchor", anchor, "--api", "127.0.0.1:0")
	submitPayment(t, l.dir, "first")
	awaitSettledInBackup(t, l.backup, 1)
	submitPayment(t, l.dir, "second") // its update follows the one that has stored the keyring
	awaitSettledInBackup(t, l.backup, 2)
	stopNode(t, node)
	writeFileInDir(t, config, "policy.cedar", readFile(t, filepath.Join(config, "policy.cedar"))+`forbid (principal == Principal::"main/nobody", action, resource);`+"\n")
	before := readFilesBelow(t, config, anchor)

	paths := []string{"--config", config, "--anchor", anchor}
	printed := owner.run(t, "recover", "--data", dir, "--from", l.backup, "--accept-loss").want(t, 0).
		wantStdout(t, "--take-backup "+strings.Join(paths, " "), "effectd serve --data "+dir+" --config "+config, "--api 127.0.0.1:0").out
	if strings.Contains(printed, "Put these secrets") || strings.Contains(printed, "user rotate") {
		t.Errorf("recover printed\n%s\nwant no step for a secret that is there, or for a user list that commands cannot change", printed)
	}
	// An operator who leaves the flags out gets steps that are true without them.
	other := filepath.Join(root, "other")
	owner.run(t, "recover", "--data", other, "--from", l.backup, "--accept-loss").want(t, 0)
	effectd(t, "ledger", "confirm-place", "--data", other, "--take-backup", "--allow", "charge", "--allow", "hush").want(t, 0).
		wantStdout(t, "Put these secrets in "+filepath.Join(other, "secrets"), "Leave out its --config", "effectd serve --data "+other+" --listen")

	confirm := append([]string{"ledger", "confirm-place", "--data", dir}, paths...)
	effectd(t, confirm...).want(t, 2).wantStderr(t, "require --take-backup")
	confirm = append(confirm, "--take-backup", "--allow", "charge", "--allow", "hush")
	effectd(t, append(confirm, "--show")...).want(t, 0)
	if !maps.Equal(before, readFilesBelow(t, config, anchor)) {
		t.Fatal("the lost node's directories have changed, want no change before the backup is taken")
	}
	effectd(t, confirm...).want(t, 1).wantStderr(t, "main/nobody", "--rules")
	effectd(t, append(confirm, "--rules", "files")...).want(t, 0).wantStdout(t, "effectd serve --data "+dir+" --config "+config)
	effectd(t, "ledger", "confirm-place", "--data", dir, "--take-backup", "--config", t.TempDir()).want(t, 1).wantStderr(t, "only to the first confirmation")

	owner.serve(t, dir, paths...)
	for _, user := range []string{"operator", "producer"} {
		copyUserKey(t, l.dir, dir, user)
	}
	submitPayment(t, dir, "third")
	wantAliceCharged(t, l.service, 3)
	effectd(t, "attention", "--data", dir).want(t, 0)
	for _, name := range []string{"policy.cedar", "effectd.yaml", "users.yaml", "restore-report.json"} {
		if exists(filepath.Join(dir, name)) {
			t.Errorf("the data directory still has %s, want it removed", name)
		}
	}
}

// The keyring of an earlier version has no flags, and its log needs an upgrade to charge the gap's payments.
func TestRestoreOfFormat8AsksForTheUpgrade(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	fixture, owner, dir := unpackFixture(t, "format8.tgz"), withRootKey(format4RootKey), filepath.Join(t.TempDir(), "new")
	upgrade := "effectd ledger upgrade --data " + dir
	owner.run(t, "recover", "--data", dir, "--from", filepath.Join(fixture, "backup"), "--accept-loss").want(t, 0).
		wantStdout(t, "does not record the lost one's flags", upgrade, "start again at 1")
	effectd(t, "ledger", "confirm-place", "--data", dir, "--take-backup").want(t, 0).wantStdout(t, "Before the producers start, run: "+upgrade)
}
