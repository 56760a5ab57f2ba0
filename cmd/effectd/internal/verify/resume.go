package verify

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/projector"
)

// A ResumeDir stores the state of the last successful audit of a log. An audit works in the
// subdirectory "next", and renames it to "entry-N" only on success, so a failed or killed audit
// leaves the previous state intact.
type ResumeDir struct {
	dir        string
	program    string
	lock       *home.Lock
	isUnusable bool // whether the saved state is one that this build cannot resume from
}

const (
	// [home.Acquire] creates this file before any other file is written to the directory.
	lockName    = "lock"
	workDirName = "next"
	entryPrefix = "entry-"
	auditKey    = "audit"
	// The build is recorded because a different version of effectd might check more rules.
	buildIDKey = "program"
	// rehashName is a file beside the saved state.
	rehashName = "rehash.json"
)

// OpenResumeDir creates and locks a directory. `program` identifies this build, because an audit
// resumes only from state that the same build saved. The caller must close the result.
func OpenResumeDir(dir, program string) (*ResumeDir, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, clierr.Hint(fmt.Errorf("--verified: %w", err), "specify a directory that you can create and write to")
	}
	// never delete files that effectd did not create
	if other := findUnexpectedFile(dir); other != "" {
		return nil, clierr.Usage("--verified: "+filepath.Join(dir, other)+" was not created by effectd verify", "specify a new or empty directory")
	}
	lock, err := home.Acquire(dir)
	if err != nil {
		return nil, clierr.Hint(err, "wait for the other verification to finish, or specify another directory")
	}
	v := &ResumeDir{dir: dir, program: program, lock: lock}
	return v, v.workDir().Remove()
}

// findUnexpectedFile returns the name of a file in dir that was not created by a [ResumeDir]. It
// returns "" if there is no such file.
func findUnexpectedFile(dir string) string {
	files, _ := os.ReadDir(dir)
	// A file manager or the file system adds these, and they are never deleted.
	files = slices.DeleteFunc(files, func(f os.DirEntry) bool {
		return f.Name() == ".DS_Store" || f.Name() == "lost+found" || strings.HasPrefix(f.Name(), "._")
	})
	ours := slices.ContainsFunc(files, func(f os.DirEntry) bool { return f.Name() == lockName })
	for _, f := range files {
		known := f.Name() == lockName || f.Name() == workDirName || strings.HasPrefix(f.Name(), entryPrefix)
		if !ours || !known {
			return f.Name()
		}
	}
	return ""
}

// Close releases the directory's lock.
func (d *ResumeDir) Close() { _ = d.lock.Release() }

// A subdir is a subdirectory of a [ResumeDir].
type subdir string

func (s subdir) Dir() string   { return string(s) }
func (s subdir) Remove() error { return os.RemoveAll(string(s)) }

func (d *ResumeDir) workDir() subdir { return subdir(filepath.Join(d.dir, workDirName)) }

// savedSeqs returns the sequence numbers of the saved states, in ascending order.
func (d *ResumeDir) savedSeqs() (all []uint64) {
	files, _ := os.ReadDir(d.dir)
	for _, f := range files {
		if text, ok := strings.CutPrefix(f.Name(), entryPrefix); ok {
			if n, err := strconv.ParseUint(text, 10, 64); err == nil {
				all = append(all, n)
			}
		}
	}
	slices.Sort(all)
	return all
}

func (d *ResumeDir) savedStateDir(entry uint64) subdir {
	return subdir(filepath.Join(d.dir, entryPrefix+strconv.FormatUint(entry, 10)))
}

// startOrResumeAudit resumes the previous audit from its saved state. If that state is unusable,
// startOrResumeAudit starts a new audit from the first entry. The new audit still checks that the
// log contains the last entry that was previously verified.
func (d *ResumeDir) startOrResumeAudit() (*audit.Audit, *projector.Scratch) {
	var previous aggregate.Head
	if all := d.savedSeqs(); len(all) > 0 {
		a, scratch, err := d.resume(d.savedStateDir(all[len(all)-1]), &previous)
		if err == nil {
			return a, scratch
		}
		if scratch != nil {
			_ = scratch.Close()
		}
		d.isUnusable = true
		_ = d.workDir().Remove()
	}
	a, scratch := audit.New(), projector.NewScratch(func() (projector.Directory, error) {
		return d.workDir(), os.MkdirAll(d.workDir().Dir(), 0o700)
	})
	a.Keep(scratch, aggregate.Resident)
	a.WillSave()
	a.Knows(previous.Seq, previous.SHA256)
	return a, scratch
}

// resume loads a saved audit state. It stores the state's log head in *previous as soon as the head
// has been read, so the head is available even if a later step fails.
func (d *ResumeDir) resume(from subdir, previous *aggregate.Head) (*audit.Audit, *projector.Scratch, error) {
	if err := projector.CloneScratch(d.workDir().Dir(), from.Dir()); err != nil {
		return nil, nil, err
	}
	scratch, state, err := projector.OpenScratch(d.workDir())
	if err != nil {
		return nil, nil, err
	}
	*previous = state.Head()
	by, err := scratch.Get(buildIDKey)
	if err == nil && string(by) != d.program {
		err = errors.New("the state was saved by another version of effectd")
	}
	if err != nil {
		return nil, scratch, err
	}
	text, err := scratch.Get(auditKey)
	if err != nil {
		return nil, scratch, err
	}
	a, err := audit.Resume(text, scratch, aggregate.Resident, state)
	return a, scratch, err
}

// loadRehash returns the progress that was saved with an entry. Without it, a new round begins.
func (d *ResumeDir) loadRehash(entry uint64) (progress offline.Rehash) {
	text, _ := os.ReadFile(filepath.Join(d.savedStateDir(entry).Dir(), rehashName))
	if json.Unmarshal(text, &progress) != nil {
		return offline.Rehash{}
	}
	return progress
}

func (d *ResumeDir) saveRehash(entry uint64, progress offline.Rehash) error {
	text, err := json.Marshal(progress)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(d.savedStateDir(entry).Dir(), rehashName), text, 0o600)
}

// finishAudit saves the state of a successful audit, and deletes the previously saved states.
func (d *ResumeDir) finishAudit(a *audit.Audit, scratch *projector.Scratch, passed bool) error {
	if !passed {
		return scratch.Close()
	}
	text, err := a.Save()
	if err == nil {
		err = errors.Join(scratch.Put(auditKey, text), scratch.Put(buildIDKey, []byte(d.program)))
	}
	if err == nil {
		err = scratch.Leave(a.State())
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%s: %w", d.dir, err), scratch.Close(), d.workDir().Remove())
	}
	before := d.savedSeqs()
	if slices.Contains(before, a.Seq()) {
		if !d.isUnusable { // There is nothing new to save, because the log has not grown.
			return d.workDir().Remove()
		}
		if err := d.savedStateDir(a.Seq()).Remove(); err != nil {
			return err
		}
		before = slices.DeleteFunc(before, func(entry uint64) bool { return entry == a.Seq() })
	}
	if err := os.Rename(d.workDir().Dir(), d.savedStateDir(a.Seq()).Dir()); err != nil {
		return err
	}
	for _, entry := range before {
		err = errors.Join(err, d.savedStateDir(entry).Remove())
	}
	return err
}
