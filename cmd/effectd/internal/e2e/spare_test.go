package e2e

import (
	"os"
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
	for _, damage := range []struct{ file, old, new string }{
		{"log.jsonl", `"program":"effectd/`, `"program":"altered/`},
		{"log.jsonl", `"program":"effectd/`, `"program":"`},
		{"payloads.jsonl", "", "garbage\n"},
		{"requests.jsonl", "", "garbage\n"},
		{"keyring.json", "{", "["},
	} {
		text, _ := os.ReadFile(filepath.Join(l.backup, damage.file)) // a file without lines may be missing
		writeFileInDir(t, l.backup, damage.file, strings.Replace(string(text), damage.old, damage.new, 1))
		for range 2 {
			for _, r := range []cmdResult{effectd(t, verify[:3]...), effectd(t, verify...), update()} {
				if r.code != 1 {
					t.Errorf("after the damage %q, exit code = %d, want 1\n%s%s", damage, r.code, r.out, r.err)
				}
			}
		}
		writeFileInDir(t, l.backup, damage.file, string(text))
		effectd(t, verify...).want(t, 0).wantStdout(t, "verified in an earlier run", "Rehashed every entry")
		update().want(t, 0).wantStdout(t, "Audited 0 new entries", "Rehashed every entry")
	}
	log := readFile(t, filepath.Join(l.backup, "log.jsonl"))
	writeFileInDir(t, l.backup, "log.jsonl", strings.Replace(log, `"program":"effectd/`, `"program":"altered/`, 1))
	update().want(t, 1).wantStderr(t, "entry 1 or 2 was altered", "restart the node")
	effectd(t, "recover", "--spare", "--data", t.TempDir(), "--from", l.backup).want(t, 1).wantStderr(t, "broken hash chain")
}
