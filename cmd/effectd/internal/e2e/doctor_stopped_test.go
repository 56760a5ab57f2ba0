package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDoctorFindsDamagedProjection(t *testing.T) {
	t.Parallel()
	dir, _ := newShopLedger(t)
	garble := func(file string) {
		editFile(t, file, func(text string) string { return text[:20] + "damage" + text[26:] })
	}
	for _, c := range []struct {
		pattern string
		harm    func(string)
	}{{"*.sst", garble}, {"MANIFEST-*", garble}, {"*.sst", func(file string) { os.Remove(file) }}} {
		effectd(t, "doctor", "--data", dir).want(t, 0)
		for _, file := range mustGet(filepath.Glob(filepath.Join(dir, "projection", c.pattern)))(t) {
			c.harm(file)
		}
		effectd(t, "doctor", "--data", dir).want(t, 1).runOffered(t, "rebuild").want(t, 0)
	}
	os.RemoveAll(filepath.Join(dir, "projection"))
	effectd(t, "doctor", "--data", dir).want(t, 0)
}

func TestBackupWithoutRootKeyIsReported(t *testing.T) {
	t.Parallel()
	const warning = "no root key"
	b := &books{t: t, dir: newLedgerDir(t)}
	b.do("doctor").want(t, 0).wantNoStdout(t, warning)
	editFile(t, filepath.Join(b.dir, "effectd.yaml"), func(text string) string { return text + "\nbackup: " + t.TempDir() + "\n" })
	b.do("doctor").want(t, 1).wantStdout(t, warning, "EFFECTD_BACKUP_KEYS=false")
	node := serve(t, b.dir) // the owner saves the keys
	b.do("ledger", "status").want(t, 0).wantNoStdout(t, warning)
	stopNode(t, node)
	b.do("doctor").want(t, 0).wantNoStdout(t, warning)
	node = withRootKey(testRootKey).serve(t, b.dir)
	eventually(t, "the keyring is stored", func() bool { return exists(filepath.Join(b.dir, "keyring-keys")) })
	b.do("ledger", "status").want(t, 0).wantNoStdout(t, warning)
	stopNode(t, node)
	b.do("doctor").want(t, 0).wantNoStdout(t, warning)
}

func TestTimeoutBeyondShutdownBudgetIsReported(t *testing.T) {
	t.Parallel()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("timeout: 10m\n", "")
	b.do("doctor").want(t, 0).wantNoStdout(t, "shutdown_budget")
	editFile(t, filepath.Join(b.dir, "effectd.yaml"), func(text string) string { return text + "\nshutdown_budget: 30s\n" })
	b.do("doctor").want(t, 0).wantStdout(t, "shutdown_budget is 30s")
	b.do("operation", "check", filepath.Join(b.dir, "operations", "pay.yaml")).want(t, 0).wantStdout(t, "shutdown_budget is 30s")
	b.do("policy", "apply").want(t, 0).wantStderr(t, "shutdown_budget is 30s")
}
