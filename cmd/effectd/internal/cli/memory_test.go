package cli

import (
	"os"
	"os/exec"
	"runtime/debug"
	"testing"
	"time"
)

// With one processor, the floor changes before the limiter's goroutine has started. The limiter
// never stops, so the test runs in its own process.
func TestLimiterAppliesAFloorThatIsSetRightAfterItsStart(t *testing.T) {
	if os.Getenv("EFFECTD_TEST_LIMITER") == "" {
		self := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		self.Env = append(os.Environ(), "EFFECTD_TEST_LIMITER=1", "GOMAXPROCS=1", "GOGC=", "GOMEMLIMIT=")
		if output, err := self.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		return
	}
	const floor = 1 << 30
	StartMemoryLimiter()
	SetMemoryFloor(floor)
	for deadline := time.Now().Add(30 * time.Second); debug.SetMemoryLimit(-1) != floor; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("memory limit = %d, want %d", debug.SetMemoryLimit(-1), floor)
		}
	}
}
