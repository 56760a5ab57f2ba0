package archive

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"iter"
	"os"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/objectstore"
)

// A Manifest describes one segment of the archive. Each manifest contains the digest of the
// previous one, so the manifests form a hash chain (invariant S2).
type Manifest struct {
	V          int             `json:"v"`
	LedgerID   events.LedgerID `json:"ledger_id"`
	First      uint64          `json:"first"`
	Last       uint64          `json:"last"`
	LastSHA256 events.Digest   `json:"last_sha256"` // digest of the segment's last entry
	// PreviousFirst and PreviousSHA256 identify the previous manifest. Both are zero in the first
	// manifest.
	PreviousFirst  uint64        `json:"previous_first,omitzero"`
	PreviousSHA256 events.Digest `json:"previous_sha256,omitzero"`
	Frames         []Frame       `json:"frames"`
	// Successors contains the key rotation statements that link the ledger's first key to the
	// signing key.
	Successors []string `json:"successors,omitempty"`
	// Signature is the signature over the manifest's digest, computed without this field.
	Signature string `json:"signature,omitzero"`

	sha256 events.Digest // digest of the manifest file
	size   int64         // size of the manifest file
	naming naming
}

// A Frame is one zstd frame of a segment. It contains whole entries, and can be verified and read
// without the other frames.
type Frame struct {
	Last   uint64        `json:"last"`   // sequence number of the frame's last entry
	Bytes  int64         `json:"bytes"`  // compressed size
	SHA256 events.Digest `json:"sha256"` // digest of the compressed bytes
}

const (
	// manifestKind is the document kind used when signing a manifest.
	manifestKind     = "archive manifest"
	maxManifestBytes = 4 << 20
)

// file describes the manifest's own file.
func (m *Manifest) file() archiveFile {
	if !m.naming.hasGeneration {
		return plainManifest(m.First)
	}
	return archiveFile{m.naming, true, m.First, m.Last, string(m.sha256[:digestChars])}
}

func (m *Manifest) path(dir string) string { return pathOf(dir, m.file().name()) }

// Generation returns the generation of the log that wrote the segment to object storage. It is 0
// for a segment that was written to a directory.
func (m *Manifest) Generation() events.Instant { return m.naming.generation }

// File returns the name of the segment file. The name includes a digest of the contents, so
// concurrent writers cannot overwrite each other's segments with different data (invariant S1).
func (m *Manifest) File() string {
	return archiveFile{m.naming, false, m.First, m.Last, string(events.DigestOf(m.Frames)[:digestChars])}.name()
}

// Bytes returns the size of the segment's file.
func (m *Manifest) Bytes() (size int64) {
	for _, f := range m.Frames {
		size += f.Bytes
	}
	return size
}

// Event returns the [events.Archived] event that records in the log that the segment has been
// archived in dir.
func (m *Manifest) Event(dir string) events.Archived {
	return events.Archived{Dir: dir, First: m.First, Last: m.Last, LastSHA256: m.LastSHA256, ManifestSHA256: m.sha256}
}

// Follows reports whether the manifest's segment directly follows the given segment.
func (m *Manifest) Follows(newest events.Archived) bool {
	return m.First == newest.Last+1 && m.PreviousFirst == newest.First && m.PreviousSHA256 == newest.ManifestSHA256
}

// IsSignedBy reports whether the manifest was signed by one of the given keys or their successors.
func (m *Manifest) IsSignedBy(keys ...checkpoint.Verifier) bool {
	unsigned := *m
	unsigned.Signature = ""
	digest := events.DigestOf(&unsigned)
	for _, trusted := range keys {
		for _, key := range trusted.Follow(m.Successors) {
			if key.Ledger == m.LedgerID && key.CheckDocument(m.Signature, manifestKind, digest) == nil {
				return true
			}
		}
	}
	return false
}

// ReadManifest reads the manifest of the segment that begins at the given sequence number. It does
// not verify that the manifest is authentic. The error matches [os.ErrNotExist] if the file is
// missing. In object storage, it reads the newest generation that has such a manifest.
func ReadManifest(dir string, first uint64) (*Manifest, error) {
	if !objectstore.IsURL(dir) {
		return readManifestFile(dir, plainManifest(first))
	}
	f, err := findRankedManifest(dir, first, "")
	if err != nil {
		return nil, err
	}
	return readManifestFile(dir, f)
}

func readManifestFile(dir string, f archiveFile) (*Manifest, error) {
	path := pathOf(dir, f.name())
	text, err := readSmallFile(dir, f.name(), "manifest", maxManifestBytes)
	if errors.Is(err, os.ErrNotExist) && !f.hasGeneration && objectstore.IsURL(dir) {
		return nil, MissingFileError{"manifest", expectedManifestPath(dir, f.first)}
	}
	if err != nil {
		return nil, err
	}
	if err := events.Newer(text, events.Format); err != nil {
		return nil, fmt.Errorf("manifest %s: %w", path, err)
	}
	m := &Manifest{sha256: events.DigestBytes(text), size: int64(len(text)), naming: f.naming}
	if json.Unmarshal(text, m) != nil || m.file() != f || !m.isWellFormed() || string(text) != string(m.encode()) {
		return nil, newAlteredError("manifest", path)
	}
	return m, nil
}

// expectedManifestPath returns the path of a missing manifest, or a pattern in object storage.
func expectedManifestPath(dir string, first uint64) string {
	if objectstore.IsURL(dir) {
		return pathOf(dir, "*."+namePrefix(first)+"-*"+manifestSuffix)
	}
	return pathOf(dir, plainManifest(first).name())
}

func (m *Manifest) encode() []byte { return append(events.CanonicalOf(m), '\n') }

func (m *Manifest) isWellFormed() bool {
	last := m.First - 1
	for _, f := range m.Frames {
		if f.Last <= last || f.Bytes <= 0 || f.Bytes > maxFrameBytes {
			return false
		}
		last = f.Last
	}
	return m.V == events.Format && m.First > 0 && len(m.Frames) > 0 && last == m.Last && m.Last <= uint64(events.MaxAmount) &&
		m.PreviousFirst < m.First && (m.PreviousFirst == 0) == (m.First == 1)
}

// readManifestWithDigest is like [ReadManifest], but requires the file to have the given digest.
func readManifestWithDigest(dir string, first uint64, sha events.Digest) (*Manifest, error) {
	if !objectstore.IsURL(dir) { // the usual name needs no listing
		if m, err := readManifestFile(dir, plainManifest(first)); err == nil && m.sha256 == sha {
			return m, nil
		}
	}
	f, err := findRankedManifest(dir, first, sha)
	if err != nil {
		return nil, err
	}
	m, err := readManifestFile(dir, f)
	if err == nil && m.sha256 != sha {
		return nil, newAlteredError("manifest", m.path(dir))
	}
	return m, err
}

// Newest returns the manifest with the highest sequence number in the archive's newest generation,
// or nil if there is none. It does not verify that the manifest is authentic.
func Newest(dir string) (*Manifest, error) {
	for f, err := range newestManifests(dir) {
		if err != nil {
			return nil, err
		}
		return readManifestFile(dir, f)
	}
	return nil, nil
}

// Manifests yields the readable manifests in a directory, starting with the newest. It skips damaged
// manifests, and does not verify that the others are authentic. It ends with an error if the archive
// cannot be listed, or if its object store is unavailable.
func Manifests(dir string) iter.Seq2[*Manifest, error] {
	return func(yield func(*Manifest, error) bool) {
		for f, err := range newestManifests(dir) {
			var m *Manifest
			if err == nil {
				if m, err = readManifestFile(dir, f); err != nil && !errors.Is(err, objectstore.ErrUnavailable) {
					continue
				}
			}
			if !yield(m, err) || err != nil {
				return
			}
		}
	}
}

// ErrAltered indicates that a segment or manifest has been modified since it was written. Use
// [errors.Is] to check for it.
var ErrAltered = errors.New("was altered")

func newAlteredError(what, path string) error {
	return fmt.Errorf("%s %s %w; restore the file from a copy of the archive", what, path, ErrAltered)
}
