package archive

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/objectstore"
)

const (
	// targetFrameBytes is the target uncompressed size of a frame. Reading a single entry requires
	// decompressing the whole frame.
	targetFrameBytes = 1 << 20
	// maxFrameBytes is the maximum uncompressed size of a frame. It is larger than the target size
	// because a frame always includes the whole of its last entry.
	maxFrameBytes = targetFrameBytes + maxLineBytes
	// SegmentBytes is the uncompressed size at which a segment is full.
	SegmentBytes = 32 << 20
)

// The zstd encoder and decoder are created on first use and shared. Errors from their constructors
// are ignored because the options are known to be valid.
var (
	frameEncoder = sync.OnceValue(func() *zstd.Encoder {
		z, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(targetFrameBytes))
		return z
	})
	frameDecoder = sync.OnceValue(func() *zstd.Decoder {
		z, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(2), zstd.WithDecoderMaxMemory(maxFrameBytes))
		return z
	})
)

// A Header contains all of an entry's fields except the events.
type Header struct {
	LedgerID events.LedgerID `json:"ledger_id"`
	Prev     events.Digest   `json:"prev"`
	Seq      uint64          `json:"seq"`
	Time     events.Instant  `json:"time"`
}

// HeaderOf parses the header of an encoded entry without decoding the entry's events. It returns
// the zero Header if the entry is malformed.
func HeaderOf(body []byte) (h Header) {
	// The header fields follow the events array.
	at := bytes.LastIndex(body, []byte(`],"ledger_id":`))
	if at < 0 || json.Unmarshal(append([]byte{'{'}, body[at+2:]...), &h) != nil {
		return Header{}
	}
	return h
}

// A SegmentWriter writes one segment. Readers ignore the segment until [SegmentWriter.Publish] has
// created the manifest. A SegmentWriter is not safe for concurrent use.
type SegmentWriter struct {
	dir      string
	file     *os.File            // the temporary file, in a directory
	bucket   *objectstore.Bucket // nil in a directory
	object   []byte              // the compressed frames, in object storage
	manifest Manifest
	text     []byte // uncompressed lines buffered for the current frame
	frame    []byte // buffer for the compressed frame
	bytes    int    // uncompressed size of all entries
}

// NewSegment starts the segment that follows `newest`, which is the zero value for an empty
// archive. It never creates the directory, because a missing directory may indicate an unmounted
// disk. The caller must call Close.
func NewSegment(dir string, ledger events.LedgerID, newest events.Archived) (*SegmentWriter, error) {
	w := &SegmentWriter{dir: dir, manifest: Manifest{V: events.Format, LedgerID: ledger, First: newest.Last + 1, Last: newest.Last,
		LastSHA256: newest.LastSHA256, PreviousFirst: newest.First, PreviousSHA256: newest.ManifestSHA256}}
	if newest.Last == 0 {
		w.manifest.LastSHA256 = events.ZeroDigest
	}
	var err error
	if objectstore.IsURL(dir) {
		w.manifest.naming.hasGeneration = true
		w.bucket, err = objectstore.Open(dir)
		return w, err
	}
	// Remove any temporary files left behind by a crash, so that they do not fill up the disk. If
	// one of the files is still in use by a concurrent writer, removing it causes that writer to
	// fail.
	if err := removeUnpublishedFiles(dir, w.manifest.First, func(name string) bool { return strings.HasSuffix(name, temporarySuffix) }); err != nil {
		return nil, err
	}
	w.file, err = createTempFile(dir, w.manifest.First)
	return w, err
}

// SetGeneration sets the log's generation, which is part of the names in object storage.
func (w *SegmentWriter) SetGeneration(g events.Instant) {
	if w.manifest.naming.hasGeneration {
		w.manifest.naming.generation = g
	}
}

// Replace makes [SegmentWriter.Store] use the name of the damaged segment that m describes.
func (w *SegmentWriter) Replace(m *Manifest) { w.manifest.naming = m.naming }

const temporarySuffix = ".tmp"

// createTempFile creates a temporary file in dir. The file is group-readable because nodes and
// auditors may run as different users.
func createTempFile(dir string, first uint64) (*os.File, error) {
	f, err := os.CreateTemp(dir, namePrefix(first)+"-*"+temporarySuffix)
	if err == nil {
		_ = f.Chmod(0o640) // some network file systems do not support file modes
	}
	return f, err
}

// removeUnpublishedFiles removes the matching files left behind by earlier attempts to write a
// segment.
func removeUnpublishedFiles(dir string, first uint64, match func(name string) bool) error {
	names, err := listNames(dir, namePrefix(first)+"-")
	for _, name := range names {
		if match(name) {
			if failed := removeFile(dir, name); !errors.Is(failed, os.ErrNotExist) {
				err = errors.Join(err, failed)
			}
		}
	}
	return err
}

// Add appends the stored bytes of the next entry. It returns an error if the entry does not
// continue the hash chain.
func (w *SegmentWriter) Add(body []byte) error {
	m := &w.manifest
	if h := HeaderOf(body); h.Seq != m.Last+1 || h.Prev != m.LastSHA256 || h.LedgerID != m.LedgerID || bytes.IndexByte(body, '\n') >= 0 {
		return fmt.Errorf("entry %d does not continue the log's hash chain", m.Last+1)
	}
	m.Last, m.LastSHA256 = m.Last+1, events.DigestBytes(body)
	w.text, w.bytes = append(append(w.text, body...), '\n'), w.bytes+len(body)+1
	if len(w.text) < targetFrameBytes {
		return nil
	}
	return w.flushFrame()
}

func (w *SegmentWriter) flushFrame() error {
	if len(w.text) == 0 {
		return nil
	}
	w.frame, w.text = frameEncoder().EncodeAll(w.text, w.frame[:0]), w.text[:0]
	w.manifest.Frames = append(w.manifest.Frames, Frame{Last: w.manifest.Last, Bytes: int64(len(w.frame)), SHA256: events.DigestBytes(w.frame)})
	if w.bucket != nil {
		w.object = append(w.object, w.frame...)
		return nil
	}
	_, err := w.file.Write(w.frame)
	return err
}

// Last returns the sequence number and digest of the last entry added.
func (w *SegmentWriter) Last() (uint64, events.Digest) { return w.manifest.Last, w.manifest.LastSHA256 }

// IsFull reports whether the segment has reached [SegmentBytes].
func (w *SegmentWriter) IsFull() bool { return w.bytes >= SegmentBytes }

// Store makes the segment's file durable under its final name, and verifies it by reading it back.
func (w *SegmentWriter) Store(ctx context.Context) error {
	if err := w.flushFrame(); err != nil {
		return err
	}
	if w.bucket != nil {
		if err := w.bucket.Put(ctx, w.manifest.File(), w.object); err != nil {
			return err
		}
		return VerifySegment(ctx, w.dir, &w.manifest)
	}
	if err := errors.Join(w.file.Sync(), w.file.Close()); err != nil {
		return err
	}
	if err := os.Rename(w.file.Name(), filepath.Join(w.dir, w.manifest.File())); err != nil {
		return err
	}
	if err := atomicfile.Sync(w.dir); err != nil {
		return err
	}
	return VerifySegment(ctx, w.dir, &w.manifest)
}

// Publish signs and writes the manifest of a segment that has been stored, and then reads the
// manifest back to verify it. It returns an error if another writer has already published a segment
// that starts at the same entry (invariant S1).
func (w *SegmentWriter) Publish(key *checkpoint.Key, successors []string) (*Manifest, error) {
	m, err := w.signManifest(key, successors)
	if err != nil {
		return nil, err
	}
	if w.bucket != nil {
		err = w.publishObject(m)
	} else {
		err = createManifestFile(w.dir, m)
	}
	if err != nil {
		return nil, err
	}
	return readManifestWithDigest(w.dir, m.First, m.sha256)
}

func (w *SegmentWriter) signManifest(key *checkpoint.Key, successors []string) (_ *Manifest, err error) {
	m := w.manifest
	m.Successors = successors
	if m.Signature, err = key.SignDocument(manifestKind, events.DigestOf(&m)); err != nil {
		return nil, err
	}
	m.sha256 = events.DigestBytes(m.encode())
	return &m, nil
}

// publishObject writes a manifest, and lists its generation before and after that to find a second
// writer. It removes nothing, because the log may already have recorded either manifest.
func (w *SegmentWriter) publishObject(m *Manifest) error {
	own := m.file().name()
	checkAlone := func() error {
		names, err := listNames(w.dir, manifestRank(m.Generation(), m.First))
		if i := slices.IndexFunc(names, func(name string) bool { return name != own }); err == nil && i >= 0 {
			return fmt.Errorf("another writer has published %s: %w", pathOf(w.dir, names[i]), os.ErrExist)
		}
		return err
	}
	if err := checkAlone(); err != nil {
		return err
	}
	if err := w.bucket.Put(context.Background(), own, m.encode()); err != nil {
		return err
	}
	return checkAlone()
}

func createManifestFile(dir string, m *Manifest) error {
	f, err := createTempFile(dir, m.First)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) //nolint:errcheck // the next attempt removes it
	_, err = f.Write(m.encode())
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return linkIfAbsent(f.Name(), m.path(dir))
}

// linkIfAbsent links a file to a new name, and fails if that name already exists. On a file system
// without hard links it checks the name and then renames the file, which is not atomic.
func linkIfAbsent(file, name string) error {
	err := os.Link(file, name)
	if err == nil || errors.Is(err, os.ErrExist) {
		return err
	}
	if _, found := os.Lstat(name); !errors.Is(found, os.ErrNotExist) {
		return err
	}
	return os.Rename(file, name)
}

// Close closes the writer. If [SegmentWriter.Store] has not stored the segment, Close also removes
// the temporary file.
func (w *SegmentWriter) Close() {
	if w.file == nil {
		return
	}
	_ = w.file.Close()           // if the segment was stored, Store has already checked for errors
	_ = os.Remove(w.file.Name()) // if this fails, the next NewSegment call removes the file
}

// RemoveAttempts removes the files left by other attempts to write a segment. Call it only after
// the segment is recorded in the log, because only the log determines which attempt is
// authoritative. It keeps other generations, and the segments of a second writer's manifest.
func RemoveAttempts(dir string, m *Manifest) error {
	if m.naming.hasGeneration {
		if manifests, err := listNames(dir, manifestRank(m.Generation(), m.First)); err != nil || len(manifests) > 1 {
			return err
		}
	}
	own := m.File()
	return removeUnpublishedFiles(dir, m.First, func(name string) bool {
		f := parseNames(name)
		return name != own && (strings.HasSuffix(name, temporarySuffix) || strings.HasSuffix(name, segmentSuffix) && (len(f) == 0 || f[0].naming == m.naming))
	})
}

// A segment is an open segment file and its manifest.
type segment struct {
	openedFile
	manifest *Manifest
}

func openSegment(dir string, m *Manifest) (segment, error) {
	f, err := openForReading(dir, m.File(), "segment")
	if err == nil && f.size != m.Bytes() {
		f.close()
		err = newAlteredError("segment", f.path)
	}
	return segment{f, m}, err
}

// readFrame reads frame i, verifies its digest (invariant S3), and returns the entries that it
// contains.
func (s segment) readFrame(i int) (bodies [][]byte, err error) {
	offset, first := int64(0), s.manifest.First
	for _, f := range s.manifest.Frames[:i] {
		offset, first = offset+f.Bytes, f.Last+1
	}
	f := s.manifest.Frames[i]
	compressed := make([]byte, f.Bytes)
	if _, err := s.ReadAt(compressed, offset); err != nil {
		return nil, fmt.Errorf("read segment %s: %w", s.path, err)
	}
	if events.DigestBytes(compressed) != f.SHA256 {
		return nil, newAlteredError("segment", s.path)
	}
	text, err := frameDecoder().DecodeAll(compressed, nil)
	if err != nil || uint64(bytes.Count(text, []byte{'\n'})) != f.Last-first+1 || text[len(text)-1] != '\n' {
		return nil, newAlteredError("segment", s.path)
	}
	return bytes.Split(text[:len(text)-1], []byte{'\n'}), nil
}

// VerifySegment reads a whole segment, and verifies that it contains the chain of entries that its
// manifest describes.
func VerifySegment(ctx context.Context, dir string, m *Manifest) error {
	s, err := openSegment(dir, m)
	if err != nil {
		return err
	}
	defer s.close()
	next, prev := m.First, events.Digest("")
	for i := range m.Frames {
		bodies, err := s.readFrame(i)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		for _, body := range bodies {
			if h := HeaderOf(body); h.Seq != next || prev != "" && h.Prev != prev || h.LedgerID != m.LedgerID {
				return newAlteredError("segment", s.path)
			}
			next, prev = next+1, events.DigestBytes(body)
		}
	}
	if prev != m.LastSHA256 {
		return newAlteredError("segment", s.path)
	}
	return nil
}
