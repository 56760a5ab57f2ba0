package heads

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// prover is the subset of the Merkle tree's methods that is needed to build proofs.
type prover interface {
	Leaf(at events.Position) (int64, error)
	Inclusion(size, leaf int64) (tlog.RecordProof, error)
	Consistency(size, earlier int64) (tlog.TreeProof, error)
}

// ErrForeignHead is returned for a head that the current key did not sign. That includes the latest
// head, if the key has just been rotated and the head has not been signed again yet.
var ErrForeignHead = errors.New("the head is not signed by the ledger's current key")

// Prove fills in p with the signed head in `note` and an inclusion proof for each of its events, and
// then signs p. It removes the events that come after that head.
func (s *Signer) Prove(t prover, p *wire.Inclusion, note string) error {
	key := s.key.Load()
	head, err := key.Verifier.Open(note)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrForeignHead, err)
	}
	p.Events = slices.DeleteFunc(p.Events, func(e wire.Included) bool { return head.Position.Less(e.Position) })
	if p.Receipt != nil && head.Position.Less(p.Receipt.DurablePosition) {
		p.Receipt = nil
	}
	for i := range p.Events {
		e := &p.Events[i]
		if e.Leaf, err = t.Leaf(e.Position); err != nil {
			return err
		}
		hashes, err := t.Inclusion(head.Size, e.Leaf)
		if err != nil {
			return err
		}
		e.Hashes = encodeHashes(hashes)
	}
	p.Key, p.Head = key.Verifier.Name(), note
	p.Signature, err = key.SignDocument(wire.InclusionDocument, p.Digest())
	return err
}

// Continue returns the latest head, along with a consistency proof from the tree of size `earlier`.
// If earlier is 0, the proof is empty.
func (s *Signer) Continue(t prover, earlier int64) (*wire.Consistency, error) {
	head := s.Last()
	c := &wire.Consistency{Head: head.Note, Size: earlier, Hashes: []string{}}
	if earlier == 0 {
		return c, nil
	}
	hashes, err := t.Consistency(head.Size, earlier)
	c.Hashes = encodeHashes(hashes)
	return c, err
}

func encodeHashes(hashes []tlog.Hash) []string {
	out := make([]string, len(hashes))
	for i, h := range hashes {
		out[i] = h.String()
	}
	return out
}
