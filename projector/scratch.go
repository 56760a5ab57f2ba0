package projector

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/aggregate"
)

// Scratch stores finished and waiting records on disk during a full replay of the log, so that memory use does
// not grow with the log. Its temporary directory is created lazily and removed by Close. A Scratch
// must be used from a single goroutine, except that Close may be called from any goroutine.
type Scratch struct {
	// store is a *scratchStore. See "Build time" in CONTRIBUTING.md for why it is an interface.
	store interface {
		LimitRecords(n int)
		Relieve(state *aggregate.State) error
		Put(key string, value []byte) error
		Get(key string) ([]byte, error)
		Leave(state *aggregate.State) error
		Close() error
	}
}

// Directory is a temporary directory.
type Directory interface {
	Dir() string
	Remove() error
}

// NewScratch returns an empty Scratch. The given function is called lazily to create the temporary
// directory.
//
//go:noinline
func NewScratch(in func() (Directory, error)) *Scratch { return &Scratch{newScratchStore(in)} }

// LimitRecords sets how many changed records trigger a write, and how many finished records stay in
// memory. It must be called before [Scratch.Relieve].
func (s *Scratch) LimitRecords(n int) { s.store.LimitRecords(n) }

// Relieve evicts finished and waiting records from the state to the scratch store, from which the state reads
// them on demand. Call Relieve after applying each entry. It also clears the state's set of touched
// records.
func (s *Scratch) Relieve(state *aggregate.State) error { return s.store.Relieve(state) }

// Put stores a value under a caller-defined key. A nil value deletes the key.
func (s *Scratch) Put(key string, value []byte) error { return s.store.Put(key, value) }

// Get returns the value that Put stored under key, or nil.
func (s *Scratch) Get(key string) ([]byte, error) { return s.store.Get(key) }

// Leave writes the entire state to disk and closes the store, so that a later call to [OpenScratch]
// can resume from that state.
func (s *Scratch) Leave(state *aggregate.State) error { return s.store.Leave(state) }

// Close removes the temporary directory. After that, a state can no longer read the records that
// were evicted to this store. Close is idempotent.
func (s *Scratch) Close() error { return s.store.Close() }

// CloneScratch copies a store that was saved by [Scratch.Leave] to another directory. Immutable
// files are hard-linked instead of copied if the file system supports hard links.
func CloneScratch(to, from string) error {
	files, err := os.ReadDir(from)
	if err == nil {
		err = os.MkdirAll(to, 0o700)
	}
	for _, f := range files {
		if err != nil || f.Name() == "LOCK" || f.IsDir() {
			continue
		}
		was, is := filepath.Join(from, f.Name()), filepath.Join(to, f.Name())
		if isSSTable(f) && os.Link(was, is) == nil {
			continue
		}
		var body []byte
		if body, err = fs.ReadFile(os.DirFS(from), f.Name()); err == nil {
			err = os.WriteFile(is, body, 0o600)
		}
	}
	return err
}
