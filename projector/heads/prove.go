package heads

import (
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

// Prove fills in p with an inclusion proof for each of its events and with the latest head, and
// then signs p. The latest head must cover all of the events in p.
func (s *Signer) Prove(t prover, p *wire.Inclusion) error {
	head, key := s.Last(), s.key.Load()
	// This check fails if the key has just been rotated and the head has not been signed again yet.
	if _, err := key.Verifier.Open(head.Note); err != nil {
		return err
	}
	for i := range p.Events {
		e := &p.Events[i]
		var err error
		if e.Leaf, err = t.Leaf(e.Position); err != nil {
			return err
		}
		hashes, err := t.Inclusion(head.Size, e.Leaf)
		if err != nil {
			return err
		}
		e.Hashes = encodeHashes(hashes)
	}
	p.Key, p.Head = key.Verifier.Name(), head.Note
	var err error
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
