package background

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/nodefile"
)

func TestStopOutlastsDefaultShutdownBudget(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	h, err := home.Init(filepath.Join(t.TempDir(), "data"), home.InitOptions{Now: time.Now()}, func(*home.Home) error { return nil })
	must(err)
	// The process only receives the signal. The test holds the node's lock.
	process := exec.CommandContext(t.Context(), "sleep", "600")
	must(process.Start())
	t.Cleanup(func() { _ = process.Wait() })
	lockFile := filepath.Join(h.Dir(), "lock")
	must(os.WriteFile(lockFile, []byte(strconv.Itoa(process.Process.Pid)), 0o600))
	must(nodefile.Write(h.Dir(), nodefile.Info{PID: process.Process.Pid}))
	unlock, err := Lock(t.Context(), lockFile)
	must(err)

	synctest.Test(t, func(t *testing.T) {
		const shutdown = 11 * time.Minute
		start, warnings := time.Now(), 0
		time.AfterFunc(shutdown, unlock)
		_, err := Node{Home: h, Warn: func(string, ...any) { warnings++ }}.Stop(t.Context())
		if waited := time.Since(start); err != nil || waited < shutdown || warnings != 1 {
			t.Errorf("Stop = %v after %v and %d warnings, want nil after %v and 1", err, waited, warnings, shutdown)
		}
	})
}
