package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
	"github.com/effectd/effectd/events/wire"
)

// stores are the directories of a recovery. Whichever crash comes, the damaged store
// is in one of them, and the next recovery begins with what is there (M10):
//
//	                     fill           swap             anchor           end
//	nats/                damaged        recovered, mark  recovered, mark  recovered
//	nats.new/            filling, mark  damaged          damaged
//	nats.damaged-TIME/                                                    damaged
type stores struct {
	present string // nats/, which the node uses
	next    string
	aside   string // where the damaged one is; empty: there is none yet
	again   bool   // the present one is of a recovery that did not end: nothing was logged there
}

// unfinished is the mark of a store that is being made: a file with its fingerprint,
// once it has one. It counts until the anchor has that fingerprint.
const unfinished = "recovering"

// beginStores makes a next store, with all streams of the present one but the log, and what
// else is not to be kept.
func beginStores(h *home.Home, anchored events.Digest, without ...string) (s *stores, err error) {
	s = &stores{present: h.NATSDir(), next: h.NATSDir() + ".new"}
	filling := there(filepath.Join(s.next, unfinished))
	switch {
	case !there(s.present) && filling:
		err = os.Rename(s.next, s.present) // it has what is left of the other streams
	case filling:
		err = os.RemoveAll(s.next)
	case there(s.next):
		err = s.keep(s.next)
	}
	if err != nil {
		return nil, err
	}
	mark, err := os.ReadFile(filepath.Join(s.present, unfinished))
	s.again = err == nil && string(mark) != string(anchored)
	if err := errors.Join(os.MkdirAll(s.present, 0o700), os.Mkdir(s.next, 0o700), s.mark("")); err != nil {
		return nil, err
	}
	return s, copyOthers(s.next, s.present, append(without, wire.LogStream))
}

// mark says which store is being made.
func (s *stores) mark(fingerprint events.Digest) error {
	return os.WriteFile(filepath.Join(s.next, unfinished), []byte(fingerprint), 0o600)
}

func there(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// copyOthers copies a store without some of its streams: requests that wait, and denials.
func copyOthers(to, from string, without []string) error {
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
		case !d.Type().IsRegular() || name == unfinished:
			return nil
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, name), content, 0o600)
	})
}

// damaged is where the damaged store is, until the swap.
func (s *stores) damaged() string {
	if s.again && s.aside != "" {
		return s.aside
	}
	return s.present
}

// abandon removes a next store that is not to be used.
func (s *stores) abandon() error { return os.RemoveAll(s.next) }

// swap makes the next store durable, and the present one.
func (s *stores) swap() error {
	err := syncTree(s.next)
	if err == nil {
		err = exchange(s.next, s.present)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		if err = s.keep(s.present); err == nil {
			err = os.Rename(s.next, s.present)
		}
	}
	if err != nil {
		return fmt.Errorf("put the recovered store in its place: %w", err)
	}
	return atomicfile.Sync(filepath.Dir(s.present))
}

// end tidies up once the anchor vouches for the present store.
func (s *stores) end() error {
	err := os.Remove(filepath.Join(s.present, unfinished))
	switch {
	case err != nil || !there(s.next):
		return err
	case s.again:
		return os.RemoveAll(s.next)
	}
	return s.keep(s.next)
}

// keep puts a damaged store aside, for ever; an empty one is none.
func (s *stores) keep(dir string) error {
	if os.Remove(dir) == nil {
		return nil
	}
	for at := time.Now().UTC(); ; at = at.Add(time.Millisecond) {
		if s.aside = s.present + ".damaged-" + at.Format("20060102T150405.000Z"); !there(s.aside) {
			break
		}
	}
	return errors.Join(os.Rename(dir, s.aside), atomicfile.Sync(filepath.Dir(s.aside)))
}

func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return atomicfile.Sync(path)
	})
}
