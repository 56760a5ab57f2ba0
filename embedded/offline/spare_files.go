package offline

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gofrs/flock"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/projector"
)

// spareFiles is the directory of a spare. A run never changes what an earlier one has committed. It
// works on hard links in "next", and commits by renaming that directory.
//
//	lock
//	run-N/audit/ projection/ tree/    Pebble stores
//	run-N/spare.json                  a savedSpare
//	run-N/sums.json                   a fileSum for each of the other files
//	next/
type spareFiles struct {
	dir  string
	lock *flock.Flock // nil until it has been acquired
	run  uint64       // the number of the newest committed run, or 0
	sums map[string]fileSum
	// readsAll also checks the files whose size and time are unchanged.
	readsAll bool
}

const (
	auditName     = "audit"
	savedName     = "spare.json"
	sumsName      = "sums.json"
	spareRunName  = "run-"
	spareWorkName = "next"
)

func (f *spareFiles) runDir() string  { return filepath.Join(f.dir, fmt.Sprint(spareRunName, f.run)) }
func (f *spareFiles) workDir() string { return filepath.Join(f.dir, spareWorkName) }

// isDue reports whether this run rereads the item with the given number. Each round of runs covers all.
func (f *spareFiles) isDue(item uint64) bool {
	return item%backupstore.RunsPerRound == f.run%backupstore.RunsPerRound
}

// acquire excludes other commands. Unlike [home.Acquire], it writes nothing, so that a run that fails
// leaves every file as it was.
func (f *spareFiles) acquire() error {
	lock := flock.New(filepath.Join(f.dir, "lock"))
	isLocked, err := lock.TryLock()
	if err == nil && !isLocked {
		err = errors.New("another command is updating or restoring it; wait for that command, or stop it")
	}
	if err != nil {
		return fmt.Errorf("lock the spare in %s: %w", f.dir, err)
	}
	f.lock = lock
	return nil
}

// unlock ignores errors, because the end of the process releases the lock too.
func (f *spareFiles) unlock() { _ = f.lock.Unlock() }

// read checks the files of the newest run, and returns its spare.json. It returns nil if no run has
// been committed.
func (f *spareFiles) read() ([]byte, error) {
	entries, err := os.ReadDir(f.dir)
	for _, e := range entries {
		if digits, isRun := strings.CutPrefix(e.Name(), spareRunName); isRun {
			run, _ := strconv.ParseUint(digits, 10, 64) // any other name counts as 0
			f.run = max(f.run, run)
		}
	}
	if err != nil || f.run == 0 {
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(f.runDir(), sumsName))
	if err != nil {
		return nil, err
	}
	var saved map[string]fileSum
	if json.Unmarshal(text, &saved) != nil {
		return nil, fmt.Errorf("%s was altered", filepath.Join(f.runDir(), sumsName))
	}
	known := maps.Clone(saved)
	maps.DeleteFunc(known, func(name string, _ fileSum) bool {
		return f.readsAll || f.isDue(uint64(crc32.ChecksumIEEE([]byte(name))))
	})
	found, err := sumFiles(f.runDir(), known)
	if err != nil {
		return nil, err
	}
	for name, sum := range saved {
		if now, exists := found[name]; !exists || !now.hasSameContent(sum) {
			return nil, fmt.Errorf("%s is missing or was altered", filepath.Join(f.runDir(), name))
		}
	}
	if len(found) != len(saved) {
		return nil, fmt.Errorf("%s has files that %s does not list", f.runDir(), sumsName)
	}
	f.sums = found
	return os.ReadFile(filepath.Join(f.runDir(), savedName))
}

// sumFiles calls [sumFile] for the files below a directory.
func sumFiles(dir string, known map[string]fileSum) (map[string]fileSum, error) {
	sums := map[string]fileSum{}
	return sums, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || name == sumsName || strings.HasPrefix(e.Name(), ".") { // file managers add hidden files
			return err
		}
		sums[name], err = sumFile(filepath.Join(dir, name), known[name])
		return err
	})
}

// cloneStores fills the empty work directory with the stores of the newest run.
func (f *spareFiles) cloneStores() error {
	for _, name := range []string{auditName, projectionName, treeName} {
		if err := projector.CloneScratch(filepath.Join(f.workDir(), name), filepath.Join(f.runDir(), name)); err != nil {
			return err
		}
	}
	return nil
}

// commit makes the work directory the newest run, and removes the others.
func (f *spareFiles) commit(saved []byte) error {
	if err := atomicfile.Write(filepath.Join(f.workDir(), savedName), saved, 0o600); err != nil {
		return err
	}
	sums, err := sumFiles(f.workDir(), f.sums)
	if err != nil {
		return err
	}
	text, err := json.Marshal(sums)
	if err != nil {
		return err
	}
	if err := errors.Join(atomicfile.Write(filepath.Join(f.workDir(), sumsName), text, 0o600), syncTree(f.workDir())); err != nil {
		return err
	}
	f.run++
	if err := errors.Join(os.Rename(f.workDir(), f.runDir()), atomicfile.Sync(f.dir)); err != nil {
		return err
	}
	entries, err := os.ReadDir(f.dir)
	for _, e := range entries {
		if path := filepath.Join(f.dir, e.Name()); strings.HasPrefix(e.Name(), spareRunName) && path != f.runDir() {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	return err
}

// A subdirectory implements [projector.Directory].
type subdirectory string

func (s subdirectory) Dir() string   { return string(s) }
func (s subdirectory) Remove() error { return os.RemoveAll(string(s)) }
