package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/offline"
)

func TestSpareCommand(t *testing.T) {
	t.Parallel()
	l := startBackedUpLedger(t, "")
	stopNode(t, l.node)
	spare := filepath.Join(t.TempDir(), "spare")
	update := func(args ...string) cmdResult {
		return effectd(t, append([]string{"recover", "--spare", "--data", spare, "--from", l.backup}, args...)...)
	}
	update().want(t, 0).wantStdout(t, "The spare ends at entry", " old.")
	if again := decodeJSON[offline.UpdatedSpare](t, update("--json").want(t, 0)); again.Seq == 0 || again.NewEntries != 0 {
		t.Errorf("second run = %+v, want a last entry and no new ones", again)
	}
	update("--accept-loss").want(t, 2)
	effectd(t, "recover", "--spare", "--data", spare).want(t, 2)
	effectd(t, "recover", "--spare", "--data", l.backup, "--from", l.backup).want(t, 2).wantStderr(t, "is a backup")
	effectd(t, "recover", "--spare", "--data", l.dir, "--from", l.backup).want(t, 1).wantStderr(t, "a ledger already exists")
	if r := effectd(t, "doctor", "--data", spare).wantStdout(t, "has a spare"); strings.Contains(r.out, "effectd init") {
		t.Errorf("doctor suggests init, which refuses a spare:\n%s", r.out)
	}

	verify := []string{"verify", "--from", l.backup, "--verified", t.TempDir()}
	effectd(t, verify...).want(t, 0)
	log := readFile(t, filepath.Join(l.backup, "log.jsonl"))
	writeFileInDir(t, l.backup, "log.jsonl", strings.Replace(log, `"program":"effectd/`, `"program":"altered/`, 1))
	// Both commands read only what is new, so only a run from entry 1 sees the damage.
	effectd(t, verify...).want(t, 0).wantStdout(t, "verified in an earlier run")
	update().want(t, 0)
	effectd(t, "recover", "--spare", "--data", t.TempDir(), "--from", l.backup).want(t, 1).wantStderr(t, "broken hash chain")
}
