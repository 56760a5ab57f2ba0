package main

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
)

// verifiedDir is a directory that has what was verified of a log, to go on behind it. What is
// verified now becomes "entry-N" when all of it holds, and a killed process leaves that as it was.
type verifiedDir struct {
	dir   string
	lock  *home.Lock
	unfit bool // what is there cannot be read by this version
}

const (
	verifiedLock   = "lock" // of [home.Acquire]; it is there before anything else
	verifiedNext   = "next"
	verifiedPrefix = "entry-"
	verifiedKey    = "audit"
	verifiedBy     = "program" // another one may check more
)

// verifiedInCache is the user's own directory for a ledger; empty if there is none. One beside the
// file of a head could have come with that file, from the owner who is being audited.
func verifiedInCache(e *env, ledger events.LedgerID) string {
	cache, err := e.cacheDir()
	dir := filepath.Join(cache, "effectd", "verified-"+url.PathEscape(string(ledger)))
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		_, _ = fmt.Fprintf(e.err, "The whole log is checked, because there is no cache directory: %v. Use --verified DIR to keep what was verified.\n", err)
		return ""
	}
	_, _ = fmt.Fprintf(e.err, "What was verified is kept in %s.\n", dir)
	return dir
}

func openVerified(dir string) (*verifiedDir, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, hint(fmt.Errorf("--verified: %w", err), "name a directory that can be made there")
	}
	if other := foreign(dir); other != "" { // what is removed here must be ours
		return nil, &usage{"--verified: " + filepath.Join(dir, other) + " was not made by effectd verify", "name a directory of its own, which need not be there yet"}
	}
	lock, err := home.Acquire(dir)
	if err != nil {
		return nil, hint(err, "wait until the other effectd verify has ended, or name another directory")
	}
	v := &verifiedDir{dir: dir, lock: lock}
	return v, v.next().Remove()
}

// foreign is something in a directory that no [verifiedDir] has; empty if there is nothing.
func foreign(dir string) string {
	files, _ := os.ReadDir(dir)
	ours := slices.ContainsFunc(files, func(f os.DirEntry) bool { return f.Name() == verifiedLock })
	for _, f := range files {
		known := f.Name() == verifiedLock || f.Name() == verifiedNext || strings.HasPrefix(f.Name(), verifiedPrefix)
		if !ours || !known {
			return f.Name()
		}
	}
	return ""
}

func (v *verifiedDir) close() { _ = v.lock.Release() }

// within is a directory of somebody else's.
type within string

func (w within) Dir() string   { return string(w) }
func (w within) Remove() error { return os.RemoveAll(string(w)) }

func (v *verifiedDir) next() within { return within(filepath.Join(v.dir, verifiedNext)) }

// entries are the entries up to which something was verified, in their order.
func (v *verifiedDir) entries() (all []uint64) {
	files, _ := os.ReadDir(v.dir)
	for _, f := range files {
		if text, ok := strings.CutPrefix(f.Name(), verifiedPrefix); ok {
			if n, err := strconv.ParseUint(text, 10, 64); err == nil {
				all = append(all, n)
			}
		}
	}
	slices.Sort(all)
	return all
}

func (v *verifiedDir) at(entry uint64) within {
	return within(filepath.Join(v.dir, verifiedPrefix+strconv.FormatUint(entry, 10)))
}

// begin goes on behind what was verified. It begins anew where there is nothing of this version,
// and still finds it if the log is another one.
func (v *verifiedDir) begin() (*audit.Audit, *projector.Scratch) {
	var was aggregate.Head
	if all := v.entries(); len(all) > 0 {
		a, scratch, err := v.resume(v.at(all[len(all)-1]), &was)
		if err == nil {
			return a, scratch
		}
		if scratch != nil {
			_ = scratch.Close()
		}
		v.unfit = true
		_ = v.next().Remove()
	}
	a, scratch := audit.New(), projector.NewScratch(func() (projector.Directory, error) {
		return v.next(), os.MkdirAll(v.next().Dir(), 0o700)
	})
	a.Keep(scratch, aggregate.Resident)
	a.WillSave()
	a.Knows(was.Seq, was.SHA256)
	return a, scratch
}

// resume reads what was verified, and first up to where.
func (v *verifiedDir) resume(from within, was *aggregate.Head) (*audit.Audit, *projector.Scratch, error) {
	if err := projector.CloneScratch(v.next().Dir(), from.Dir()); err != nil {
		return nil, nil, err
	}
	scratch, state, err := projector.OpenScratch(v.next())
	if err != nil {
		return nil, nil, err
	}
	*was = state.Head()
	by, err := scratch.Get(verifiedBy)
	if err == nil && string(by) != thisProgram() {
		err = errors.New("another version of effectd has verified it")
	}
	if err != nil {
		return nil, scratch, err
	}
	text, err := scratch.Get(verifiedKey)
	if err != nil {
		return nil, scratch, err
	}
	a, err := audit.Resume(text, scratch, aggregate.Resident, state)
	return a, scratch, err
}

func thisProgram() string {
	info, _ := debug.ReadBuildInfo()
	return buildOf(info).String()
}

// end keeps what was verified, if all of it holds.
func (v *verifiedDir) end(a *audit.Audit, scratch *projector.Scratch, holds bool) error {
	if !holds {
		return scratch.Close()
	}
	text, err := a.Save()
	if err == nil {
		err = errors.Join(scratch.Put(verifiedKey, text), scratch.Put(verifiedBy, []byte(thisProgram())))
	}
	if err == nil {
		err = scratch.Leave(a.State())
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%s: %w", v.dir, err), scratch.Close(), v.next().Remove())
	}
	before := v.entries()
	if slices.Contains(before, a.Seq()) {
		if !v.unfit { // nothing is new
			return v.next().Remove()
		}
		if err := v.at(a.Seq()).Remove(); err != nil {
			return err
		}
		before = slices.DeleteFunc(before, func(entry uint64) bool { return entry == a.Seq() })
	}
	if err := os.Rename(v.next().Dir(), v.at(a.Seq()).Dir()); err != nil {
		return err
	}
	for _, entry := range before {
		err = errors.Join(err, v.at(entry).Remove())
	}
	return err
}
