package archive

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json"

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
}

// A Frame is one zstd frame of a segment. It contains whole entries, and can be verified and read
// without the other frames.
type Frame struct {
	Last   uint64        `json:"last"`   // sequence number of the frame's last entry
	Bytes  int64         `json:"bytes"`  // compressed size
	SHA256 events.Digest `json:"sha256"` // digest of the compressed bytes
}

const (
	manifestSuffix = ".manifest.json"
	segmentSuffix  = ".jsonl.zst"
	// manifestKind is the document kind used when signing a manifest.
	manifestKind     = "archive manifest"
	maxManifestBytes = 4 << 20
)

// namePrefix returns the file name prefix for the segment that begins at the given sequence number.
func namePrefix(first uint64) string { return fmt.Sprintf("%012d", first) }

func manifestPath(dir string, first uint64) string {
	return pathOf(dir, namePrefix(first)+manifestSuffix)
}

// File returns the name of the segment file. The name includes a digest of the contents, so
// concurrent writers cannot overwrite each other's segments with different data (invariant S1).
func (m *Manifest) File() string {
	return fmt.Sprintf("%s-%012d.%s%s", namePrefix(m.First), m.Last, events.DigestOf(m.Frames)[:12], segmentSuffix)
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
// missing.
func ReadManifest(dir string, first uint64) (*Manifest, error) {
	path := manifestPath(dir, first)
	text, err := readSmallFile(dir, namePrefix(first)+manifestSuffix, "manifest", maxManifestBytes)
	if err != nil {
		return nil, err
	}
	if err := events.Newer(text, events.Format); err != nil {
		return nil, fmt.Errorf("manifest %s: %w", path, err)
	}
	m := &Manifest{sha256: events.DigestBytes(text), size: int64(len(text))}
	if json.Unmarshal(text, m) != nil || m.First != first || !m.isWellFormed() || string(text) != string(m.encode()) {
		return nil, newAlteredError("manifest", path)
	}
	return m, nil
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
	m, err := ReadManifest(dir, first)
	if err == nil && m.sha256 != sha {
		return nil, newAlteredError("manifest", manifestPath(dir, first))
	}
	return m, err
}

// Newest returns the manifest with the highest sequence number in a directory, or nil if there is
// none. It does not verify that the manifest is authentic.
func Newest(dir string) (*Manifest, error) {
	for first, err := range newestFirstSeqs(dir, manifestSuffix) {
		if err != nil {
			return nil, err
		}
		return ReadManifest(dir, first)
	}
	return nil, nil
}

// NewestFirst yields the readable manifests in a directory, starting with the newest. It skips
// damaged manifests, and does not verify that the others are authentic.
func NewestFirst(dir string) iter.Seq[*Manifest] {
	return func(yield func(*Manifest) bool) {
		for m, err := range Manifests(dir) {
			if err != nil || !yield(m) { // an unreadable archive has nothing to yield
				return
			}
		}
	}
}

// Manifests is like [NewestFirst], but ends with an error if the archive cannot be listed, or if
// its object store is unavailable.
func Manifests(dir string) iter.Seq2[*Manifest, error] {
	return func(yield func(*Manifest, error) bool) {
		for first, err := range newestFirstSeqs(dir, manifestSuffix) {
			var m *Manifest
			if err == nil {
				if m, err = ReadManifest(dir, first); err != nil && !errors.Is(err, objectstore.ErrUnavailable) {
					continue
				}
			}
			if !yield(m, err) || err != nil {
				return
			}
		}
	}
}

// newestFirstSeqs yields the starting sequence numbers of the files with the given suffix, in
// descending order. It lists the older files only if the caller asks for them.
func newestFirstSeqs(dir, suffix string) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		names, hasOlder, err := listNewestNames(dir)
		for before := uint64(math.MaxUint64); err == nil; hasOlder = false {
			for _, first := range parseFirstSeqs(names, suffix) {
				if first < before && !yield(first, nil) {
					return
				}
				before = min(before, first)
			}
			if !hasOlder {
				return
			}
			names, err = listNames(dir, "")
		}
		yield(0, err)
	}
}

// parseFirstSeqs returns the starting sequence numbers in the names with the given suffix, in
// descending order.
func parseFirstSeqs(names []string, suffix string) (firsts []uint64) {
	for _, name := range names {
		if name, ok := strings.CutSuffix(name, suffix); ok {
			digits, _, _ := strings.Cut(name, "-")
			if first, err := strconv.ParseUint(digits, 10, 53); err == nil && first > 0 && digits == namePrefix(first) {
				firsts = append(firsts, first)
			}
		}
	}
	slices.Sort(firsts)
	slices.Reverse(firsts)
	return firsts
}

// ErrAltered indicates that a segment or manifest has been modified since it was written. Use
// [errors.Is] to check for it.
var ErrAltered = errors.New("was altered")

func newAlteredError(what, path string) error {
	return fmt.Errorf("%s %s %w; restore the file from a copy of the archive", what, path, ErrAltered)
}
