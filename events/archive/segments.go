package archive

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sort"
	"sync"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// Segments reads the entries in an archive directory. It implements [eventlog.Archive], and is safe
// for concurrent use.
type Segments struct {
	dir string

	mu sync.Mutex
	// pins contains the digests of the manifests that are known to be authentic. It is sorted by
	// the sequence number at which each segment starts.
	pins []trustedManifestRef
	// failed holds the sequence numbers of up to maxFailedReads entries that could not be read, so
	// that [Segments.Recheck] can retry them.
	failed []uint64
	// recent caches the most recently read frame, because most reads are sequential.
	recent struct {
		first  uint64
		bodies [][]byte
	}
}

type trustedManifestRef struct {
	first  uint64
	sha256 events.Digest
}

// NewSegments returns a reader for one log's archive. If dir is empty, the reader uses the
// directory recorded in the log.
func NewSegments(dir string) *Segments { return &Segments{dir: dir} }

// Dir returns the archive directory: the configured path if there is one, and otherwise the path
// recorded for the newest segment.
func (s *Segments) Dir(newest events.Archived) string { return cmp.Or(s.dir, newest.Dir) }

// Bodies implements [eventlog.Archive].
func (s *Segments) Bodies(newest events.Archived, from uint64, limit int) ([][]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	bodies, err := s.read(newest, from, limit)
	if err != nil && len(s.failed) < maxFailedReads && !slices.Contains(s.failed, from) {
		s.failed = append(s.failed, from)
	}
	return bodies, err
}

const maxFailedReads = 64

// Recheck retries the reads that have failed, and returns the first error. It returns nil once all
// of the reads succeed.
func (s *Segments) Recheck(newest events.Archived) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; len(s.failed) > 0; s.failed = s.failed[1:] {
		if _, err := s.read(newest, s.failed[0], 1); err != nil {
			return err
		}
	}
	return nil
}

func (s *Segments) read(newest events.Archived, from uint64, limit int) ([][]byte, error) {
	r := &s.recent
	if from < r.first || from >= r.first+uint64(len(r.bodies)) {
		m, err := s.findManifest(newest, from)
		if err != nil {
			return nil, err
		}
		file, err := openSegment(s.Dir(newest), m)
		if err != nil {
			return nil, err
		}
		defer file.close()
		i := sort.Search(len(m.Frames), func(i int) bool { return m.Frames[i].Last >= from })
		bodies, err := file.readFrame(i)
		if err != nil {
			return nil, err
		}
		r.first, r.bodies = m.Frames[i].Last+1-uint64(len(bodies)), bodies
	}
	found := r.bodies[from-r.first:]
	found = slices.Clone(found[:min(len(found), limit)])
	for i := range found {
		// Copy the entry, so that a caller who retains it does not keep the whole frame in memory.
		found[i] = bytes.Clone(found[i])
	}
	return found, nil
}

// findManifest returns the verified manifest of the segment that contains the given entry. To
// verify the manifest, it starts at the closest later manifest whose digest is already known, and
// follows the hash chain backward (invariant S3).
func (s *Segments) findManifest(newest events.Archived, seq uint64) (*Manifest, error) {
	if seq == 0 || seq > newest.Last {
		return nil, fmt.Errorf("entry %d is not archived", seq)
	}
	dir := s.Dir(newest)
	s.rememberManifestDigest(newest.First, newest.ManifestSHA256)
	i := sort.Search(len(s.pins), func(i int) bool { return s.pins[i].first > seq })
	if i > 0 {
		m, err := readManifestWithDigest(dir, s.pins[i-1].first, s.pins[i-1].sha256)
		if i == len(s.pins) || err == nil && seq <= m.Last {
			return m, err
		}
	}
	for next := s.pins[i]; ; {
		m, err := readManifestWithDigest(dir, next.first, next.sha256)
		switch {
		case err != nil:
			return nil, err
		case seq > m.Last:
			return nil, newAlteredError("manifest", m.path(dir))
		case seq >= m.First:
			return m, nil
		}
		next = trustedManifestRef{m.PreviousFirst, m.PreviousSHA256}
		s.rememberManifestDigest(next.first, next.sha256)
	}
}

func (s *Segments) rememberManifestDigest(first uint64, sha events.Digest) {
	if i, known := slices.BinarySearchFunc(s.pins, first, func(p trustedManifestRef, first uint64) int { return cmp.Compare(p.first, first) }); !known {
		s.pins = slices.Insert(s.pins, i, trustedManifestRef{first, sha})
	}
}

// Walk calls the callback with the verified manifest of each segment that contains entries at or
// after the given sequence number, newest first. It stops at the first error.
func Walk(dir string, newest events.Archived, from uint64, visit func(*Manifest) error) error {
	for next, last := (trustedManifestRef{newest.First, newest.ManifestSHA256}), newest.Last; last >= max(from, 1); {
		m, err := readManifestWithDigest(dir, next.first, next.sha256)
		if err == nil && m.Last != last {
			err = newAlteredError("manifest", m.path(dir))
		}
		if err == nil {
			err = visit(m)
		}
		if err != nil {
			return err
		}
		next, last = trustedManifestRef{m.PreviousFirst, m.PreviousSHA256}, m.First-1
	}
	return nil
}

// Verify reads and verifies each segment that contains entries at or after the given sequence
// number.
func Verify(ctx context.Context, dir string, newest events.Archived, from uint64) error {
	return Walk(dir, newest, from, func(m *Manifest) error { return VerifySegment(ctx, dir, m) })
}

// Measure returns the number of segments and their total size, including the manifests. It verifies
// the manifests and each segment's size, but does not read the segments. In object storage it
// checks only that they are listed.
func Measure(dir string, newest events.Archived) (segments, size int64, err error) {
	if objectstore.IsURL(dir) {
		return measureObjects(dir, newest)
	}
	var damage error
	err = Walk(dir, newest, 1, func(m *Manifest) error {
		segments, size = segments+1, size+m.Bytes()+m.size
		file, err := openSegment(dir, m)
		if err == nil {
			file.close()
		}
		damage = cmp.Or(err, damage)
		return nil
	})
	return segments, size, cmp.Or(err, damage)
}

// measureObjects is [Measure] for object storage, where reading every manifest would take too long.
func measureObjects(url string, newest events.Archived) (segments, size int64, err error) {
	b, err := objectstore.Open(url)
	if err != nil {
		return 0, 0, err
	}
	objects, err := b.List(context.Background(), "", "", 0)
	if err != nil {
		return 0, 0, err
	}
	sizes := map[archiveFile]int64{}
	starting, ending := map[uint64][]archiveFile{}, map[uint64][]archiveFile{} // manifests and segments
	for _, o := range objects {
		for _, f := range parseNames(o.Name) {
			sizes[f] = o.Size
			if f.isManifest {
				starting[f.first] = append(starting[f.first], f)
			} else {
				ending[f.last] = append(ending[f.last], f)
			}
		}
	}
	last := newest.Last
	for last > 0 {
		var segment, manifest archiveFile
		for _, f := range ending[last] {
			if i := slices.IndexFunc(starting[f.first], f.belongsTo); i >= 0 && f.first <= last && f.generation >= segment.generation {
				segment, manifest = f, starting[f.first][i]
			}
		}
		if segment.first == 0 {
			break
		}
		segments, size, last = segments+1, size+sizes[segment]+sizes[manifest], segment.first-1
	}
	if last > 0 { // the manifests identify the missing object
		err = Walk(url, newest, last, func(m *Manifest) error {
			if m.Last != last {
				return nil
			}
			_, err := openSegment(url, m)
			return err
		})
	}
	return segments, size, err
}

// OpenSegments returns a reader for an entire archive, without using the log. The newest manifest
// must be signed by one of the given keys or by one of their successors. The older manifests are
// authenticated through the hash chain. Without the log, it is not possible to detect that the most
// recent segments are missing.
func OpenSegments(dir string, keys []checkpoint.Verifier) (*Reader, error) {
	m, err := Newest(dir)
	if err != nil {
		return nil, err
	}
	files, err := listFiles(dir)
	i := slices.IndexFunc(files, func(f archiveFile) bool { return !f.isManifest })
	switch {
	case err != nil:
		return nil, err
	case i >= 0 && (m == nil || files[i].first > m.Last):
		return nil, fmt.Errorf("manifest %s is missing; restore it from a copy of the archive. If archiving was interrupted, "+
			"you can instead run effectd archive run", expectedManifestPath(dir, files[i].first))
	case m == nil:
		return nil, fmt.Errorf("%s contains no segments", dir)
	case !m.IsSignedBy(keys...):
		return nil, fmt.Errorf("%w: manifest %s was altered or was signed with a different key; try the other keys listed by "+
			"\"effectd keys\"", checkpoint.ErrInvalid, m.path(dir))
	}
	return NewReader(m.Last, NewSegments(dir).newEntryIterator(m.Event(dir), m.Last), nil), nil
}

// newEntryIterator returns a function that yields entries 1 through `last`, followed by io.EOF.
func (s *Segments) newEntryIterator(newest events.Archived, last uint64) func() ([]byte, error) {
	seq := uint64(1)
	return func() ([]byte, error) {
		if seq > last {
			return nil, io.EOF
		}
		bodies, err := s.Bodies(newest, seq, 1)
		if err != nil {
			return nil, eventlog.ArchiveError(err)
		}
		seq++
		return bodies[0], nil
	}
}
