package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An unset permit_ttl means the default of the format in which the ledger was created, whatever has
// happened to the ledger since.
func TestUnsetPermitTTLIsTheLedgersOwnDefault(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		dir  func(*testing.T) string
		want time.Duration
	}{
		"new":                 {newLedgerDir, 0},
		"older, and archived": {func(t *testing.T) string { return filepath.Join(unpackFixture(t, "format3.tgz"), "ledger") }, 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := c.dir(t)
			do := func(args ...string) cmdResult {
				t.Helper()
				return effectd(t, append(args, "--data", dir)...).want(t, 0)
			}
			wantTTL := func(when string, want time.Duration) {
				t.Helper()
				// The exit code is ignored, because the older ledger has an open alarm.
				limits := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir)).Limits
				if got := time.Duration(limits.PermitTTLMS) * time.Millisecond; got != want {
					t.Errorf("permit TTL %s = %v, want %v", when, got, want)
				}
			}
			unset, err := os.ReadFile(filepath.Join(dir, "effectd.yaml"))
			if err != nil {
				t.Fatal(err)
			}
			node := serve(t, dir)
			wantTTL("after the start", c.want)

			writeFileInDir(t, dir, "effectd.yaml", string(unset)+"\npermit_ttl: 7h\n")
			do("policy", "apply")
			wantTTL("with the key", 7*time.Hour)

			node.signalAndWait(t, syscall.SIGTERM)
			do("rebuild")
			serve(t, dir)
			writeFileInDir(t, dir, "effectd.yaml", string(unset))
			do("policy", "apply")
			wantTTL("without the key again", c.want)
			do("verify")
		})
	}
}

// Each command that checks an operation gives the line that lets its effects wait as long as it says.
func TestShortPermitTTLIsReportedWithTheLineToAdd(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := filepath.Join(unpackFixture(t, "format3.tgz"), "ledger")
	paced := strings.NewReplacer("name: pay", "name: mail", "ADDRESS", newStoppedService(t).address).Replace(patientContract)
	file := writeFileInDir(t, dir, "operations/mail.yaml", paced)
	writeFileInDir(t, dir, "operations/unpaced.yaml", strings.NewReplacer("name: mail", "name: unpaced", "on_unreachable: wait\n", "", "24h", "48h").Replace(paced))
	writeFileInDir(t, dir, "operations/unstated.yaml", strings.NewReplacer("name: mail", "name: unstated", "expires: 24h\n", "").Replace(paced))
	const line = "permit_ttl: 24h"
	check := func(when string, want int) {
		t.Helper()
		for _, args := range [][]string{{"operation", "check", file}, {"policy", "apply", "--data", dir}, {"doctor", "--data", dir}} {
			r := effectd(t, args...)
			text := r.out + r.err
			if strings.Count(text, "permit_ttl is shorter") != want || strings.Count(text, line+"\n") != want {
				t.Errorf("%s, %s printed:\n%s\nwant %d warnings with %q", when, args[0], text, want, line)
			}
		}
	}
	check("with a stopped node", 1)
	serve(t, dir)
	check("with a running node", 1)
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return text + "\n" + line + "\n" })
	check("with the line", 0)
}
