package spool

import (
	"bytes"
	"crypto/sha256"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/events"
)

const (
	// FileName is the name of the slot file in the spool directory.
	FileName = "slots"
	// slotSize is the size of a slot on disk, in bytes.
	slotSize = 32 << 10
	// headerSize is the size of a slot's header, in bytes. It matches the largest sector or page
	// that storage devices write as a unit, so a torn write to a header cannot damage the slot's
	// record or another slot.
	headerSize = 4 << 10
	// MaxRecord is the maximum size of an encoded record, in bytes.
	MaxRecord = slotSize - headerSize
)

// A slotHeader describes the record in a slot. The zero value marks a free slot.
type slotHeader struct {
	V        int             `json:"v"`
	EffectID events.EffectID `json:"effect_id,omitzero"`
	Bytes    int             `json:"bytes,omitzero"` // size of the record
}

// encode returns the header with its checksum, padded to headerSize.
func (h slotHeader) encode() []byte {
	h.V = events.Format
	block := bytes.Repeat([]byte{' '}, headerSize)
	copy(block[sha256.Size:], events.CanonicalOf(h))
	sum := sha256.Sum256(block[sha256.Size:])
	copy(block, sum[:])
	return block
}

func decodeHeader(block []byte) (h slotHeader, intact bool) {
	if sum := sha256.Sum256(block[sha256.Size:]); !bytes.Equal(sum[:], block[:sha256.Size]) {
		return h, false
	}
	err := json.Unmarshal(block[sha256.Size:], &h, json.RejectUnknownMembers(true))
	return h, err == nil && h.V == events.Format && h.Bytes >= 0 && h.Bytes <= MaxRecord
}

// A slotFile is the file that contains the slots. Different slots may be written concurrently.
type slotFile struct {
	file vfs.File
	len  int // number of allocated slots
}

// openSlotFile opens or creates the slot file and returns the header of each slot. A damaged header
// is returned as nil.
//
// It also rewrites and fsyncs the intact headers. This is necessary because, if an earlier fsync
// failed, the page cache can contain headers that never reached the disk.
func openSlotFile(fs vfs.FS, path string) (r *slotFile, headers []*slotHeader, err error) {
	file, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, nil, err
	}
	r = &slotFile{file: file}
	defer func() {
		if err != nil {
			err = errors.Join(err, file.Close())
		}
	}()
	info, err := file.Stat()
	if err != nil {
		return nil, nil, err
	}
	if info.Size() == 0 {
		disableCopyOnWrite(file)
	}
	// A crash during `grow` can leave slots that do not have a header. Such a slot is treated as
	// free only if a later slot has a header, because that proves that its disk blocks were
	// allocated.
	headerless := append(make([]byte, headerSize), paddingByte)
	block := make([]byte, len(headerless))
	for i := range int(info.Size() / slotSize) {
		if _, err := file.ReadAt(block, int64(i)*slotSize); err != nil {
			return nil, nil, fmt.Errorf("read slot %d: %w", i, err)
		}
		h, intact := decodeHeader(block[:headerSize])
		switch {
		case intact:
			headers = append(headers, &h)
		case bytes.Equal(block, headerless):
			headers = append(headers, &slotHeader{})
			continue
		default:
			headers = append(headers, nil)
			if bytes.Equal(block, make([]byte, len(block))) {
				continue
			}
		}
		r.len = i + 1
	}
	headers = headers[:r.len]
	for i, h := range headers {
		if h != nil {
			if _, err := file.WriteAt(h.encode(), int64(i)*slotSize); err != nil {
				return nil, nil, fmt.Errorf("write slot %d: %w", i, err)
			}
		}
	}
	return r, headers, file.Sync()
}

// paddingByte fills unused record space. It is nonzero because a copy tool or file system might
// turn runs of zeros into sparse holes.
const paddingByte = ' '

// grow allocates n more slots. It syncs the new blocks to disk before writing the slot headers.
func (f *slotFile) grow(n int) error {
	record := bytes.Repeat([]byte{paddingByte}, slotSize)
	clear(record[:headerSize])
	if _, err := f.file.WriteAt(bytes.Repeat(record, n), int64(f.len)*slotSize); err != nil {
		return err
	}
	if err := f.file.Sync(); err != nil {
		return err
	}
	free := slotHeader{}.encode()
	for i := range n {
		if _, err := f.file.WriteAt(free, int64(f.len+i)*slotSize); err != nil {
			return err
		}
	}
	if err := f.file.Sync(); err != nil {
		return err
	}
	f.len += n
	return nil
}

// write stores a record in a free slot. The record becomes valid when its header is written.
func (f *slotFile) write(slot int, body []byte) error {
	if _, err := f.file.WriteAt(body, int64(slot)*slotSize+headerSize); err != nil {
		return err
	}
	return f.file.SyncData()
}

// writeHeader durably writes the header of a slot.
func (f *slotFile) writeHeader(slot int, h slotHeader) error {
	if _, err := f.file.WriteAt(h.encode(), int64(slot)*slotSize); err != nil {
		return err
	}
	return f.file.SyncData()
}

// read returns the record in a slot.
func (f *slotFile) read(slot int) (Record, error) {
	content := make([]byte, slotSize)
	if _, err := f.file.ReadAt(content, int64(slot)*slotSize); err != nil && !errors.Is(err, io.EOF) {
		return Record{}, errUnreadable
	}
	h, intact := decodeHeader(content[:headerSize])
	if sum := sha256.Sum256(content[sha256.Size:headerSize]); !intact && bytes.Equal(sum[:], content[:sha256.Size]) {
		if err := events.Newer(content[sha256.Size:headerSize], events.Format); err != nil {
			return Record{}, err
		}
	}
	if !intact {
		return Record{}, errors.New("the slot header is damaged")
	}
	return decodeRecord(recordFileName(h.EffectID), content[headerSize:headerSize+h.Bytes])
}
