package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/objectstore"
)

// RebuildManifests writes the manifests that are missing from an archive again, from their segments,
// and returns their number. Signatures are deterministic, so a rebuilt manifest has the digest that
// the log or the next manifest records, and it is written only if it does. That fails if the
// manifest was signed with a former key.
func RebuildManifests(dir string, newest events.Archived, key *checkpoint.Key, successors []string) (rebuilt int, err error) {
	names, err := listNames(dir, "")
	if err != nil {
		return 0, err
	}
	r := rebuilder{dir, names, key, successors}
	for ref, last := (trustedManifestRef{newest.First, newest.ManifestSHA256}), newest.Last; last > 0; {
		m, err := readManifestWithDigest(dir, ref.first, ref.sha256)
		if errors.Is(err, os.ErrNotExist) {
			if m, _ = r.build(ref.first, last); m == nil || m.sha256 != ref.sha256 {
				return rebuilt, err
			}
			err = createManifest(dir, m)
			rebuilt++
		}
		if err != nil {
			return rebuilt, err
		}
		ref, last = trustedManifestRef{m.PreviousFirst, m.PreviousSHA256}, m.First-1
	}
	return rebuilt, nil
}

func createManifest(dir string, m *Manifest) error {
	if !objectstore.IsURL(dir) {
		return createManifestFile(dir, m.First, m.encode())
	}
	b, err := objectstore.Open(dir)
	if err != nil {
		return err
	}
	return b.Create(context.Background(), namePrefix(m.First)+manifestSuffix, m.encode())
}

type rebuilder struct {
	dir        string
	names      []string // of the archive's files
	key        *checkpoint.Key
	successors []string
}

// build returns the manifest of the segment with the given entries.
func (r rebuilder) build(first, last uint64) (m *Manifest, err error) {
	prefix := namePrefix(first) + "-" + namePrefix(last) + "."
	i := slices.IndexFunc(r.names, func(name string) bool {
		return strings.HasPrefix(name, prefix) && strings.HasSuffix(name, segmentSuffix)
	})
	if i < 0 {
		return nil, os.ErrNotExist
	}
	m = &Manifest{V: events.Format, LedgerID: r.key.Verifier.Ledger, First: first, Last: first - 1, Successors: r.successors}
	if err := m.addFrames(r.dir, r.names[i]); err != nil {
		return nil, err
	}
	if first > 1 {
		firsts := slices.Concat(parseFirstSeqs(r.names, segmentSuffix), parseFirstSeqs(r.names, manifestSuffix))
		for _, before := range firsts {
			if before < first {
				m.PreviousFirst = max(m.PreviousFirst, before)
			}
		}
		previous, err := ReadManifest(r.dir, m.PreviousFirst)
		if errors.Is(err, os.ErrNotExist) && m.PreviousFirst > 0 {
			previous, err = r.build(m.PreviousFirst, first-1)
		}
		if err != nil {
			return nil, err
		}
		m.PreviousSHA256 = previous.sha256
	}
	if m.Signature, err = r.key.SignDocument(manifestKind, events.DigestOf(m)); err != nil {
		return nil, err
	}
	m.sha256 = events.DigestBytes(m.encode())
	return m, nil
}

// addFrames adds the frames of a segment's file to the manifest.
func (m *Manifest) addFrames(dir, name string) error {
	compressed, err := readSmallFile(dir, name, "segment", 2*SegmentBytes+maxFrameBytes)
	for size := int64(len(compressed)); err == nil && size > 0; size = int64(len(compressed)) {
		end, whole := findFrameEnd(bytes.NewReader(compressed), 0, size)
		if !whole {
			return newAlteredError("segment", pathOf(dir, name))
		}
		var text []byte
		if text, err = frameDecoder().DecodeAll(compressed[:end], nil); err != nil {
			return fmt.Errorf("segment %s: %w", pathOf(dir, name), err)
		}
		bodies := bytes.Split(bytes.TrimSuffix(text, []byte{'\n'}), []byte{'\n'})
		m.Last, m.LastSHA256 = m.Last+uint64(len(bodies)), events.DigestBytes(bodies[len(bodies)-1])
		m.Frames = append(m.Frames, Frame{Last: m.Last, Bytes: end, SHA256: events.DigestBytes(compressed[:end])})
		compressed = compressed[end:]
	}
	return err
}
