package checkpoint

import (
	"errors"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/events"
)

// Bodies returns the stored bytes of each event in an entry, in order. These are the leaves that
// the entry adds to the Merkle tree.
func Bodies(s *events.Stored) [][]byte {
	out := make([][]byte, len(s.Sizes))
	at := len(`{"events":[`)
	for i, size := range s.Sizes {
		out[i] = s.Body[at : at+size]
		at += size + len(",")
	}
	return out
}

// A Frontier holds the hashes along the right edge of a Merkle tree. Those hashes are all that is
// needed to append leaves and compute the root. The zero value represents an empty tree.
type Frontier struct {
	size  int64
	peaks []tlog.Hash // roots of the complete subtrees, the largest first
}

// Clone returns an independent copy of f.
func (f *Frontier) Clone() Frontier { return Frontier{f.size, slices.Clone(f.peaks)} }

// Size returns the number of leaves.
func (f *Frontier) Size() int64 { return f.size }

// Add appends a leaf. It returns the hashes that are new in the tree, in the
// order in which package tlog stores them.
func (f *Frontier) Add(body []byte) []tlog.Hash {
	h := tlog.RecordHash(body)
	fresh := []tlog.Hash{h}
	for n := f.size; n&1 == 1; n >>= 1 {
		last := len(f.peaks) - 1
		h = tlog.NodeHash(f.peaks[last], h)
		f.peaks = f.peaks[:last]
		fresh = append(fresh, h)
	}
	f.peaks = append(f.peaks, h)
	f.size++
	return fresh
}

// Root returns the root hash, or the zero hash for an empty tree.
func (f *Frontier) Root() (root tlog.Hash) {
	for i := len(f.peaks) - 1; i >= 0; i-- {
		if i == len(f.peaks)-1 {
			root = f.peaks[i]
			continue
		}
		root = tlog.NodeHash(f.peaks[i], root)
	}
	return root
}

// MarshalText implements [encoding.TextMarshaler].
func (f Frontier) MarshalText() ([]byte, error) {
	text := strconv.AppendInt(nil, f.size, 10)
	for _, p := range f.peaks {
		text = append(append(text, ' '), p.String()...)
	}
	return text, nil
}

// UnmarshalText implements [encoding.TextUnmarshaler]. It accepts only the format that
// [Frontier.MarshalText] produces.
func (f *Frontier) UnmarshalText(text []byte) (err error) {
	parts := strings.Split(string(text), " ")
	if f.size, err = strconv.ParseInt(parts[0], 10, 64); err != nil || f.size < 0 || bits.OnesCount64(uint64(f.size)) != len(parts)-1 {
		return errors.New("invalid encoding of the Merkle tree frontier")
	}
	f.peaks = make([]tlog.Hash, len(parts)-1)
	for i := range f.peaks {
		if f.peaks[i], err = tlog.ParseHash(parts[i+1]); err != nil {
			return err
		}
	}
	return nil
}

// Resume reconstructs the frontier of a tree from its stored hashes.
func Resume(size int64, r tlog.HashReader) (Frontier, error) {
	var indexes []int64
	for done, level := int64(0), 62; level >= 0; level-- {
		if size&(1<<level) != 0 {
			indexes = append(indexes, tlog.StoredHashIndex(level, done>>level))
			done += 1 << level
		}
	}
	peaks, err := r.ReadHashes(indexes)
	return Frontier{size, peaks}, err
}
