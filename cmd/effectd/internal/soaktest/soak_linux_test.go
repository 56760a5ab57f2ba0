//go:build system || soak

package soaktest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// The caches are full after about 50,000 effects, which must fit in the first half of a run.
var (
	duration = flag.Duration("soak.duration", 5*time.Minute, "how long the load lasts")
	rate     = flag.Int("soak.rate", 500, "the most effects that are requested in a second")
	program  = flag.String("soak.program", "", "the effectd binary to test, in place of a new build")
)

const (
	maxPeakMiB = 240 // the manual promises 256
	// Open files rise with each flush of the projection and fall with each compaction, so they have a
	// ceiling and no steady level: 72 tables, and about 50 other files.
	maxOpenFiles = 130
	// The last tenth of a run may exceed the highest tenth of its first half by this much.
	memorySlackMiB = 16
)

func TestMemoryAndOpenFilesLevelOff(t *testing.T) {
	tiertest.Soak(t)
	l := startLedger(t, findProgram(t))
	var last usage
	firstHalfMiB := 0
	for tenth := 1; tenth <= 10; tenth++ {
		last = l.measureUnderLoad(*duration / 10)
		t.Logf("%3d%%: %7d effects, %d MiB (peak %d), %d open files", tenth*10, l.paid, last.memoryMiB, last.peakMiB, last.openFiles)
		if tenth <= 5 {
			firstHalfMiB = max(firstHalfMiB, last.memoryMiB)
		}
		if last.openFiles > maxOpenFiles {
			t.Errorf("open files = %d, want at most %d", last.openFiles, maxOpenFiles)
		}
	}
	if last.peakMiB > maxPeakMiB {
		t.Errorf("peak memory = %d MiB, want at most %d", last.peakMiB, maxPeakMiB)
	}
	if want := firstHalfMiB + memorySlackMiB; last.memoryMiB > want {
		t.Errorf("memory at the end = %d MiB, want at most %d", last.memoryMiB, want)
	}
	if sends := l.sends.Load(); sends != int64(l.paid) {
		t.Errorf("the service received %d requests, want %d", sends, l.paid)
	}
}

func findProgram(t *testing.T) string {
	if *program != "" {
		return *program
	}
	return testkit.Build(t, "../..", filepath.Join(t.TempDir(), "effectd"))
}

// usage has the medians of one period, and the peak since the node started.
type usage struct{ memoryMiB, openFiles, peakMiB int }

// measureUnderLoad requests a burst of effects every second, and samples the node between bursts.
func (l *ledger) measureUnderLoad(period time.Duration) usage {
	var memory, files []int
	second := time.Tick(time.Second)
	for end := time.Now().Add(period); time.Now().Before(end); <-second {
		l.payMore(*rate)
		resident, err := l.node.Resident()
		check(l.t, err)
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", l.pid))
		check(l.t, err)
		memory, files = append(memory, int(resident>>20)), append(files, len(open))
	}
	l.run("list")
	l.run("ledger", "usage")
	l.run("archive", "status") // fails if archiving does
	peak, err := l.node.Peak()
	check(l.t, err)
	return usage{memoryMiB: median(memory), openFiles: median(files), peakMiB: int(peak >> 20)}
}

func median(samples []int) int {
	slices.Sort(samples)
	return samples[len(samples)/2]
}
