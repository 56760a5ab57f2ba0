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

// ErrContradicted is returned when the Merkle tree is not an extension of a previously signed head.
// Assuming that the tree matches the log, this means that the log's history has changed since that
// head was signed.
var ErrContradicted = errors.New("the log does not match a previously signed head")

// Signed pairs a head with its signed text in the checkpoint note format.
type Signed struct {
	checkpoint.Head
	Note string
}

// merkleTree is the Merkle tree that heads are computed from.
type merkleTree interface {
	Head(of events.LedgerID) (checkpoint.Head, bool, error)
	Root(size int64) (tlog.Hash, error)
}

// A Signer signs heads, and saves the last one in the anchor's directory. It is safe for concurrent
// use.
type Signer struct {
	key atomic.Pointer[checkpoint.Key]
	fs  vfs.FS
	dir string

	signing sync.Mutex
	mu      sync.Mutex // guards last
	last    Signed
	// own caches the result of the last signature check in [Signer.Own], because that method is
	// called ten times per second.
	own atomic.Pointer[noteAndKey]
}

// noteAndKey pairs a signed head with the key that signed it.
type noteAndKey struct {
	note string
	key  *checkpoint.Key
}

// NewSigner loads the last saved head from dir and returns a Signer that continues from it. On
// failure, it returns [anchor.ErrDamaged] or a file system error.
func NewSigner(key *checkpoint.Key, fs vfs.FS, dir string) (*Signer, error) {
	note, err := anchor.LoadHead(fs, dir)
	if err != nil {
		return nil, err
	}
	s := &Signer{fs: fs, dir: dir}
	s.key.Store(key)
	if note != "" {
		// skip the signature check, because a head signed with an earlier key is still binding
		h, err := Read(note)
		if err != nil || h.LedgerID != key.Verifier.Ledger {
			return nil, fmt.Errorf("last signed head: %w", anchor.ErrDamaged)
		}
		s.last = Signed{h, note}
	}
	return s, nil
}

// Last returns the most recent head that this node has signed or has received through
// [Signer.Adopt]. If there is none, it returns a head whose Size is 0.
func (s *Signer) Last() Signed {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// Verifier returns the current public key.
func (s *Signer) Verifier() checkpoint.Verifier { return s.key.Load().Verifier }

// Renew switches to a new signing key. If necessary, the next call to [Signer.Sign] signs the last
// head again with that key, so that verifiers do not need the old key.
func (s *Signer) Renew(key *checkpoint.Key) { s.key.Store(key) }

// Own reports whether the last head is signed with the current key. It also returns true if no head
// has been signed yet.
func (s *Signer) Own() bool {
	last := s.Last()
	current := noteAndKey{last.Note, s.key.Load()}
	if found := s.own.Load(); last.Size == 0 || found != nil && *found == current {
		return true
	}
	_, err := current.key.Verifier.Open(last.Note)
	if err == nil {
		s.own.Store(&current)
	}
	return err == nil
}

// Sign signs the tree's current head if the tree has grown or the key has changed (invariant J1).
// Before signing, it calls the `seen` callback, which must durably record that the log contained
// the last entry covered by the head.
func (s *Signer) Sign(t merkleTree, seen func(checkpoint.Head) error) error {
	s.signing.Lock()
	defer s.signing.Unlock()
	last, key := s.Last(), s.key.Load()
	h, some, err := t.Head(key.Verifier.Ledger)
	if err != nil || !some {
		return err
	}
	if err := checkExtends(t, h, last.Head); err != nil || h.Size < last.Size || h.Size == last.Size && s.Own() {
		return err
	}
	if err := seen(h); err != nil {
		return err
	}
	note, err := key.Sign(h)
	if err != nil {
		return err
	}
	return s.save(Signed{h, note})
}

// checkExtends verifies that the tree is an extension of a previously signed head. It returns nil
// if the tree has not caught up with that head yet.
func checkExtends(t merkleTree, now, earlier checkpoint.Head) error {
	if earlier.Size == 0 || now.Size < earlier.Size && now.Position.Less(earlier.Position) {
		return nil
	}
	if now.Size < earlier.Size {
		return fmt.Errorf("%w: the log has %d events at position %s, but previously had %d events at position %s", ErrContradicted, now.Size, now.Position, earlier.Size, earlier.Position)
	}
	root, err := t.Root(earlier.Size)
	if err == nil && root != earlier.Root {
		err = fmt.Errorf("%w: the first difference is at or before position %s", ErrContradicted, earlier.Position)
	}
	return err
}

// Adopt saves a head that another node signed with the same key, so that this node never signs a
// contradicting head. Heads signed with other keys are ignored.
func (s *Signer) Adopt(note string) error {
	s.signing.Lock()
	defer s.signing.Unlock()
	if note == s.Last().Note { // the common case, which needs no signature check
		return nil
	}
	h, err := s.Verifier().Open(note)
	if err != nil || h.Size <= s.Last().Size {
		return nil //nolint:nilerr // a head that this key did not sign is not binding
	}
	return s.save(Signed{h, note})
}

func (s *Signer) save(h Signed) error {
	if err := anchor.SaveHead(s.fs, s.dir, h.Note); err != nil {
		return err
	}
	s.mu.Lock()
	s.last = h
	s.mu.Unlock()
	return nil
}
