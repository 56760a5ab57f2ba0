package testkit

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestOnlyAMutantBuildsASharedBinaryAgain(t *testing.T) {
	tiertest.System(t)
	shared := t.TempDir()
	t.Setenv("EFFECTD_TEST_PROGRAMS", shared)
	t.Cleanup(RemoveBinaries)
	var builds atomic.Int64
	create := func(file string) {
		builds.Add(1)
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Error(err)
		}
	}
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			if got := filepath.Dir(BuildOnce(t, "sample", create)); got != shared {
				t.Errorf("directory = %s, want %s", got, shared)
			}
		})
	}
	callers.Wait()
	if got := builds.Load(); got != 1 {
		t.Errorf("builds = %d, want 1", got)
	}
	t.Setenv("GOFLAGS", "-overlay=mutant.json")
	if file := BuildOnce(t, "sample", create); filepath.Dir(file) == shared || builds.Load() != 2 {
		t.Errorf("the mutant got %s after %d builds, want a second build in another directory", file, builds.Load())
	}
}
