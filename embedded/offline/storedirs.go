package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/wire"
)

// storeDirs manages the directories that a recovery uses to replace a damaged store. If the process
// crashes at any step, one of these directories still contains the damaged store, so the next
// recovery can resume from there (invariant M10).
//
// The table shows what each directory contains after each step. "mark" means that the directory has
// a [recoveryMarker] file.
//
//	                     fill           swap             anchor           end
//	nats/                damaged        recovered, mark  recovered, mark  recovered
//	nats.new/            filling, mark  damaged          damaged
//	nats.damaged-TIME/                                                    damaged
type storeDirs struct {
	current  string // the nats/ directory, which holds the node's active store
	next     string
	archived string // where the damaged store was archived, or ""
	// interrupted is true if the current store was left behind by an interrupted recovery. Such a
	// store does not contain any new entries.
	interrupted bool
}

// recoveryMarker is the name of the file that marks a store as under construction. The file
// contains the store's fingerprint once the fingerprint is known. The marker stays in effect until
// the anchor records the same fingerprint.
const recoveryMarker = "recovering"

// prepareStoreDirs creates the new store as a copy of the current store, omitting the log and the
// given streams.
func prepareStoreDirs(h *home.Home, anchored events.Digest, without ...string) (s *storeDirs, err error) {
	s = &storeDirs{current: h.NATSDir(), next: h.NATSDir() + ".new"}
	filling := site.PathExists(filepath.Join(s.next, recoveryMarker))
	switch {
	case !site.PathExists(s.current) && filling:
		// The current store is gone, so the new store holds the only remaining copy of the streams
		// other than the log.
		err = os.Rename(s.next, s.current)
	case filling:
		err = os.RemoveAll(s.next)
	case site.PathExists(s.next):
		err = s.archive(s.next)
	}
	if err != nil {
		return nil, err
	}
	mark, err := os.ReadFile(filepath.Join(s.current, recoveryMarker))
	s.interrupted = err == nil && string(mark) != string(anchored)
	if err := errors.Join(os.MkdirAll(s.current, 0o700), os.Mkdir(s.next, 0o700), s.writeMarker("")); err != nil {
		return nil, err
	}
	return s, copyStore(s.next, s.current, append(without, wire.LogStream))
}

// writeMarker writes the marker file of the new store.
func (s *storeDirs) writeMarker(fingerprint events.Digest) error {
	return atomicfile.Write(filepath.Join(s.next, recoveryMarker), []byte(fingerprint), 0o600)
}

// copyStore copies a store, omitting the given streams. The copy preserves the queued requests and
// the denials.
func copyStore(to, from string, without []string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(from, path)
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(without, d.Name()) && filepath.Base(filepath.Dir(path)) == "streams":
			return filepath.SkipDir
		case d.IsDir():
			return os.MkdirAll(filepath.Join(to, name), 0o700)
		case !d.Type().IsRegular() || name == recoveryMarker:
			return nil
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, name), content, 0o600)
	})
}

// damagedDir returns the location of the damaged store before the swap.
func (s *storeDirs) damagedDir() string {
	if s.interrupted && s.archived != "" {
		return s.archived
	}
	return s.current
}

// abandon removes the new store.
func (s *storeDirs) abandon() error { return os.RemoveAll(s.next) }

// swap fsyncs the new store and makes it the current store.
func (s *storeDirs) swap() error {
	err := syncTree(s.next)
	if err == nil {
		err = swapDirs(s.next, s.current)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		if err = s.archive(s.current); err == nil {
			err = os.Rename(s.next, s.current)
		}
	}
	if err != nil {
		return fmt.Errorf("move the recovered store into place: %w", err)
	}
	return atomicfile.Sync(filepath.Dir(s.current))
}

// finish completes the recovery by removing the marker file and archiving or removing the replaced
// store. It is called once the anchor has recorded the current store.
func (s *storeDirs) finish() error {
	err := os.Remove(filepath.Join(s.current, recoveryMarker))
	switch {
	case err != nil || !site.PathExists(s.next):
		return err
	case s.interrupted:
		return os.RemoveAll(s.next)
	}
	return s.archive(s.next)
}

// archive renames a damaged store's directory so that it is kept permanently. If the directory is
// empty, archive removes it instead.
func (s *storeDirs) archive(dir string) error {
	if os.Remove(dir) == nil {
		return nil
	}
	for at := time.Now().UTC(); ; at = at.Add(time.Millisecond) {
		s.archived = s.current + ".damaged-" + at.Format("20060102T150405.000Z")
		if !site.PathExists(s.archived) {
			break
		}
	}
	return errors.Join(os.Rename(dir, s.archived), atomicfile.Sync(filepath.Dir(s.archived)))
}

func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return atomicfile.Sync(path)
	})
}
