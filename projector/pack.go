package projector

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/klauspost/compress/s2"

	"github.com/effectd/effectd/aggregate"
)

// Effect records are long and very similar to each other. The store therefore uses a few of them as
// compression dictionaries, which shrinks the other records to about a sixth of their size.

const (
	minCompressBytes = 512 // minimum size of a record to compress
	// compressedMarker is the first byte of a compressed record. Uncompressed records start with a
	// brace.
	compressedMarker byte = 1
	// If the compression ratio falls below minCompressionRatio, a new dictionary is needed.
	minCompressionRatio = 4
	dictionaryBytes     = 16 << 10
	maxDictionaries     = 24
)

// dictionaries contains the compression dictionaries of one store.
type dictionaries struct {
	mu       sync.Mutex
	known    map[uint64]*dictionary
	last     uint64 // number of the newest dictionary, or 0 if there is none
	in       int    // bytes passed to the compressor since the newest dictionary was added
	out      int    // bytes produced by the compressor since the newest dictionary was added
	cooldown int    // batches to wait before adding another dictionary
}

type dictionary struct {
	text []byte
	s2   *s2.Dict
}

func newDictionary(text []byte) (*dictionary, error) {
	d := s2.MakeDictManual(text, 0)
	if d == nil {
		return nil, errors.New("a compression dictionary is malformed")
	}
	return &dictionary{text, d}, nil
}

// open loads the dictionaries of a store.
func (d *dictionaries) open(rows pebble.Reader) error {
	return scan(rows, []byte{tableDictionary}, func(rest, text []byte) (err error) {
		d.last = decodeSequence(rest)
		d.known[d.last], err = newDictionary(bytes.Clone(text))
		return err
	})
}

func newDictionaries() *dictionaries { return &dictionaries{known: map[uint64]*dictionary{}} }

// maybeAddDictionary adds a new dictionary to b if there is none yet, or if recent records
// compressed poorly. The minimum interval between dictionaries doubles each time.
func (d *dictionaries) maybeAddDictionary(b *pebble.Batch, s *aggregate.State, changed map[aggregate.Key]struct{}) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cooldown--
	if d.last > 0 && (d.cooldown > 0 || d.last == maxDictionaries || d.out*minCompressionRatio <= d.in) {
		return nil
	}
	sample := findLongestRecord(s, changed)
	if len(sample) < minCompressBytes {
		return nil
	}
	var text []byte
	if before := d.known[d.last]; before != nil {
		text = before.text
	}
	text = append(slices.Clip(text), sample...)
	text = text[max(0, len(text)-dictionaryBytes):]
	next, err := newDictionary(text)
	if err != nil {
		return err
	}
	d.last++
	d.known[d.last], d.in, d.out, d.cooldown = next, 0, 0, 1<<min(d.last, 16)
	return b.Set(dictionaryKey(d.last), text, nil)
}

// findLongestRecord returns the longest record in a sample of the changed effects.
func findLongestRecord(s *aggregate.State, changed map[aggregate.Key]struct{}) (sample []byte) {
	looked := 0
	for k := range changed {
		if k.Kind != aggregate.KindEffect {
			continue
		}
		s.UseRecord(k, func(value []byte) {
			if len(value) > len(sample) {
				sample = bytes.Clone(value)
			}
		})
		looked++
		if looked == 16 {
			break
		}
	}
	return sample
}

var packBufferPool = sync.Pool{New: func() any { return new([]byte) }}

// pack encodes a record for storage and passes the result to `use`, which must not retain the
// slice.
func (d *dictionaries) pack(value []byte, use func([]byte)) {
	d.mu.Lock()
	by, n := d.known[d.last], d.last
	d.mu.Unlock()
	if by == nil || len(value) < minCompressBytes {
		use(value)
		return
	}
	buffer := packBufferPool.Get().(*[]byte)
	defer packBufferPool.Put(buffer)
	out := binary.AppendUvarint(append((*buffer)[:0], compressedMarker), n)
	out = slices.Grow(out, s2.MaxEncodedLen(len(value)))
	out = out[:len(out)+len(by.s2.Encode(out[len(out):cap(out)], value))]
	*buffer = out
	use(out)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.in, d.out = d.in+len(value), d.out+len(out)
}

// isDataRow reports whether a row follows from the log alone, unlike storage metadata, the index of
// exposed fields, which may be incomplete, and the cohorts, which a migration divides differently.
func isDataRow(key []byte) bool {
	return key[0] != tableDictionary && key[0] != tableFormat && key[0] != byte(aggregate.KindCohort)
}

func isPacked(key, value []byte) bool {
	return (key[0] >= 'a' || key[0] == tableUser) && len(value) > 0 && value[0] == compressedMarker
}

// unpackCopy is like [dictionaries.unpack], but always returns a new slice.
func (d *dictionaries) unpackCopy(rows pebble.Reader, key, value []byte) ([]byte, error) {
	if !isPacked(key, value) {
		return bytes.Clone(value), nil
	}
	return d.unpack(rows, key, value)
}

// unpack returns the decompressed value of a row. The result may alias value.
func (d *dictionaries) unpack(rows pebble.Reader, key, value []byte) ([]byte, error) {
	if !isPacked(key, value) {
		return value, nil
	}
	n, size := binary.Uvarint(value[1:])
	by, err := d.load(rows, n)
	var out []byte
	if err == nil {
		out, err = by.s2.Decode(nil, value[1+max(size, 0):])
	}
	if err != nil {
		return nil, fmt.Errorf("%w: decompress record: %w", pebble.ErrCorruption, err)
	}
	return out, nil
}

func (d *dictionaries) load(rows pebble.Reader, n uint64) (*dictionary, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if by := d.known[n]; by != nil {
		return by, nil
	}
	text, err := get(rows, dictionaryKey(n))
	// do not return ErrNotFound, which callers would take to mean that the record is missing
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, errors.New("the record's compression dictionary is missing")
	}
	if err != nil {
		return nil, fmt.Errorf("read dictionary: %w", err)
	}
	d.known[n], err = newDictionary(text)
	return d.known[n], err
}

// get returns a decompressed record, or [pebble.ErrNotFound].
func (d *dictionaries) get(rows pebble.Reader, key []byte) ([]byte, error) {
	value, closer, err := rows.Get(key)
	if err != nil {
		return nil, err
	}
	record, err := d.unpackCopy(rows, key, value)
	return record, errors.Join(err, closer.Close())
}
