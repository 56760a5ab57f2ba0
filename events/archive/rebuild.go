package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/objectstore"
)

// RebuildManifests writes the manifests that are missing from an archive again, from their segments,
// and returns their number. Signatures are deterministic, so a rebuilt manifest has the digest that
// the log or the next manifest records, and it is written only if it does. That fails if the
// manifest was signed with a former key.
func RebuildManifests(dir string, newest events.Archived, key *checkpoint.Key, successors []string) (rebuilt int, err error) {
	files, err := listFiles(dir)
	if err != nil {
		return 0, err
	}
	r := rebuilder{dir, files, key, successors}
	for ref, last := (trustedManifestRef{newest.First, newest.ManifestSHA256}), newest.Last; last > 0; {
		m, err := readManifestWithDigest(dir, ref.first, ref.sha256)
		if errors.Is(err, os.ErrNotExist) {
			m, _ = r.build(ref.first, last)
			if m == nil || m.sha256 != ref.sha256 {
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

// ErrNotReproducible indicates that a lost manifest cannot be written again with the digest that
// the log records, usually because the key that signed it is not available.
var ErrNotReproducible = errors.New("the manifest cannot be reproduced")

// Reproduce stores a lost segment and its manifest again, after the caller has added the segment's
// entries. It tries each key with each prefix of the successors. If none results in the recorded
// digest, it stores nothing and returns [ErrNotReproducible].
func (w *SegmentWriter) Reproduce(ctx context.Context, recorded events.Archived, keys []*checkpoint.Key, successors []string) error {
	if err := w.flushFrame(); err != nil {
		return err
	}
	for _, key := range keys {
		for n := range len(successors) + 1 {
			m, err := w.signManifest(key, successors[:n])
			if err != nil {
				return err
			}
			if m.sha256 != recorded.ManifestSHA256 {
				continue
			}
			if err := w.Store(ctx); err != nil {
				return err
			}
			if err := createManifest(w.dir, m); err != nil || w.bucket != nil {
				return err
			}
			return atomicfile.Sync(w.dir)
		}
	}
	return ErrNotReproducible
}

func createManifest(dir string, m *Manifest) error {
	if !objectstore.IsURL(dir) {
		return createManifestFile(dir, m)
	}
	b, err := objectstore.Open(dir)
	if err != nil {
		return err
	}
	return b.Put(context.Background(), m.file().name(), m.encode())
}

type rebuilder struct {
	dir        string
	files      []archiveFile // newest first
	key        *checkpoint.Key
	successors []string
}

// build returns the manifest of the segment with the given entries.
func (r rebuilder) build(first, last uint64) (m *Manifest, err error) {
	i := slices.IndexFunc(r.files, func(f archiveFile) bool { return !f.isManifest && f.first == first && f.last == last })
	if i < 0 {
		return nil, os.ErrNotExist
	}
	m = &Manifest{V: events.Format, LedgerID: r.key.Verifier.Ledger, First: first, Last: first - 1, Successors: r.successors, naming: r.files[i].naming}
	if err := m.addFrames(r.dir, r.files[i].name()); err != nil {
		return nil, err
	}
	if first > 1 {
		previous, err := r.findOrBuild(first - 1)
		if err != nil {
			return nil, err
		}
		m.PreviousFirst, m.PreviousSHA256 = previous.First, previous.sha256
	}
	if m.Signature, err = r.key.SignDocument(manifestKind, events.DigestOf(m)); err != nil {
		return nil, err
	}
	m.sha256 = events.DigestBytes(m.encode())
	return m, nil
}

// findOrBuild returns the manifest of the newest segment that ends at the given entry.
func (r rebuilder) findOrBuild(last uint64) (*Manifest, error) {
	i := slices.IndexFunc(r.files, func(f archiveFile) bool { return f.first <= last && (f.last == last || f.last == 0) })
	if i < 0 {
		return nil, os.ErrNotExist
	}
	if j := slices.IndexFunc(r.files, r.files[i].belongsTo); j >= 0 {
		return readManifestFile(r.dir, r.files[j])
	}
	return r.build(r.files[i].first, last)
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
