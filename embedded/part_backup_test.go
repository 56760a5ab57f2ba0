package embedded

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/safeguard"
)

// A backup is a problem once it has missed its interval, and not before.
func TestLateBackupIsAProblem(t *testing.T) {
	t.Parallel()
	n, _ := startLeader(t, initLedgerDir(t))
	for age, want := range map[time.Duration]bool{90 * time.Minute: false, 3 * time.Hour: true} {
		n.backups.current = safeguard.NewBackup(n.marks, safeguard.BackupConfig{Location: "elsewhere", Interval: time.Hour, Started: time.Now().Add(-age)})
		problems := n.health.snapshot().Problems
		if got := slices.ContainsFunc(problems, func(p monitor.Problem) bool { return !p.Warning && strings.Contains(p.Message, "elsewhere is late") }); got != want {
			t.Errorf("problems after %s = %+v, want a late backup: %v", age, problems, want)
		}
	}
}
