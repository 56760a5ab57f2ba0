package heads

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/projector/anchor"
)

// ErrContradicted: the tree does not contain a head that was signed. If the tree is
// that of the log, the log is not the one of then.
var ErrContradicted = errors.New("the log is not the one that was signed")

// Signed is a head and the note that proves it.
type Signed struct {
	checkpoint.Head
	Note string
}

// tree is what heads are made of.
type tree interface {
	Head(of events.LedgerID) (checkpoint.Head, bool, error)
	Root(size int64) (tlog.Hash, error)
}

// Signer signs with one key, and remembers the last head in the anchor's directory.
// It is safe for concurrent use.
type Signer struct {
	key atomic.Pointer[checkpoint.Key]
	fs  vfs.FS
	dir string

	signing sync.Mutex
	mu      sync.Mutex // guards last
	last    Signed
	own     atomic.Pointer[signedBy] // what Own has found last, which is asked ten times a second
}

// signedBy is a note whose signature is that of a key.
type signedBy struct {
	note string
	key  *checkpoint.Key
}

// NewSigner recalls the last head; the error is [anchor.ErrDamaged], or what the
// file system says.
func NewSigner(key *checkpoint.Key, fs vfs.FS, dir string) (*Signer, error) {
	note, err := anchor.LoadHead(fs, dir)
	if err != nil {
		return nil, err
	}
	s := &Signer{fs: fs, dir: dir}
	s.key.Store(key)
	if note != "" {
		h, err := Read(note) // also what an earlier key of the ledger signed binds
		if err != nil || h.LedgerID != key.Verifier.Ledger {
			return nil, fmt.Errorf("last signed head: %w", anchor.ErrDamaged)
		}
		s.last = Signed{h, note}
	}
	return s, nil
}

// Last is the last head that was signed or adopted; its size is 0 if there is none.
func (s *Signer) Last() Signed {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// Verifier is the public key.
func (s *Signer) Verifier() checkpoint.Verifier { return s.key.Load().Verifier }

// Renew signs with another key from now on, the last head first: nobody has to know both.
func (s *Signer) Renew(key *checkpoint.Key) { s.key.Store(key) }

// Own reports whether the last head, if there is one, is signed with the present key.
func (s *Signer) Own() bool {
	last := s.Last()
	asked := signedBy{last.Note, s.key.Load()}
	if found := s.own.Load(); last.Size == 0 || found != nil && *found == asked {
		return true
	}
	_, err := asked.key.Verifier.Open(last.Note)
	if err == nil {
		s.own.Store(&asked)
	}
	return err == nil
}

// Sign signs the end of the tree, if that is further than the last head, or the key another one (J1). seen
// must make durable that the log had the entry; it is called before anything is
// signed.
func (s *Signer) Sign(t tree, seen func(checkpoint.Head) error) error {
	s.signing.Lock()
	defer s.signing.Unlock()
	last, key := s.Last(), s.key.Load()
	h, some, err := t.Head(key.Verifier.Ledger)
	if err != nil || !some {
		return err
	}
	if err := contains(t, h, last.Head); err != nil || h.Size < last.Size || h.Size == last.Size && s.Own() {
		return err
	}
	if err := seen(h); err != nil {
		return err
	}
	note, err := key.Sign(h)
	if err != nil {
		return err
	}
	return s.remember(Signed{h, note})
}

// contains checks that the log of an earlier head is the beginning of the tree. A
// tree that has not come so far contradicts nothing.
func contains(t tree, now, earlier checkpoint.Head) error {
	if earlier.Size == 0 || now.Size < earlier.Size && now.Position.Less(earlier.Position) {
		return nil
	}
	if now.Size < earlier.Size {
		return fmt.Errorf("%w: it has %d events at %s, and had %d at %s", ErrContradicted, now.Size, now.Position, earlier.Size, earlier.Position)
	}
	root, err := t.Root(earlier.Size)
	if err == nil && root != earlier.Root {
		err = fmt.Errorf("%w: it differs at %s or before", ErrContradicted, earlier.Position)
	}
	return err
}

// Adopt takes a head that another node signed with the same key for one of its own:
// it is never contradicted here either. What this key did not sign is left alone.
func (s *Signer) Adopt(note string) error {
	s.signing.Lock()
	defer s.signing.Unlock()
	if note == s.Last().Note { // as it mostly is: its signature need not be checked again
		return nil
	}
	h, err := s.Verifier().Open(note)
	if err != nil || h.Size <= s.Last().Size {
		return nil //nolint:nilerr // of an earlier key, or no head at all: it binds nobody
	}
	return s.remember(Signed{h, note})
}

func (s *Signer) remember(h Signed) error {
	if err := anchor.SaveHead(s.fs, s.dir, h.Note); err != nil {
		return err
	}
	s.mu.Lock()
	s.last = h
	s.mu.Unlock()
	return nil
}
