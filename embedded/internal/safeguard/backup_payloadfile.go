package safeguard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events/archive"
)

// maxBatchBytes limits the total size of the payloads that are written to the file at once.
const maxBatchBytes = 16 << 20

// A payloadFile is the state of a directory's file of payloads.
type payloadFile struct {
	trackedFile
	end  int64 // the offset at which to write the next payload
	last backupstore.PayloadID
}

func (p *payloadFile) isUnchanged(path string) bool {
	return p.stamp.matches(path) && p.stamp.info.Size() == p.end
}

// appendPayloads appends the payloads that were added since the last call, without unsealing them.
// It also records which payloads have expired.
func (b *Backup) appendPayloads(ctx context.Context) error {
	path, file := filepath.Join(b.dir, backupstore.PayloadsFile), &b.payloadFile
	s, err := b.payloads.PayloadState(ctx)
	if s == nil {
		return err
	}
	if !file.isUnchanged(path) {
		file.noteChange()
		if file.end, file.last, err = trimPayloadFile(path); err != nil {
			return err
		}
		file.stamp = newFileStamp(path)
	}
	switch canResume, err := backupstore.CanResumeAfter(ctx, b.payloads, s, file.last); {
	case err != nil:
		return err
	case !canResume:
		file.last = backupstore.PayloadID{}
	}
	var batch []archive.Message
	size := 0
	flush := func() (err error) {
		fresh := batch
		batch, size = nil, 0
		if len(fresh) == 0 {
			return nil
		}
		if file.end, err = archive.AppendMessages(path, file.end, fresh); err == nil {
			file.last, file.stamp = backupstore.IDOf(&fresh[len(fresh)-1]), newFileStamp(path)
		}
		return err
	}
	err = backupstore.EachPayload(ctx, b.payloads, file.last.Seq+1, s.Last, func(m archive.Message) error {
		batch, size = append(batch, m), size+len(m.Data)
		if size < maxBatchBytes {
			return nil
		}
		return flush()
	})
	return cmp.Or(err, flush(), backupstore.RecordExpiry(ctx, b.dir, b.state().Head().LedgerID, s.ExpiredUpTo))
}

// maxPayloadTail is more than the size of several lines of payloads.
const maxPayloadTail = 64 << 20

// trimPayloadFile creates the file if needed, and removes an incomplete last line. It returns the
// file's size and its last intact payload, and reads only the end of the file.
func trimPayloadFile(path string) (end int64, last backupstore.PayloadID, err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return 0, last, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return 0, last, err
	}
	for size := int64(64 << 10); ; size *= 4 {
		begin := max(0, info.Size()-size)
		tail := make([]byte, info.Size()-begin)
		if _, err := f.ReadAt(tail, begin); err != nil {
			return 0, last, err
		}
		tail = tail[:bytes.LastIndexByte(tail, '\n')+1]
		last = findLastPayload(tail)
		if last.Seq > 0 || begin == 0 || size >= maxPayloadTail {
			end = begin + int64(len(tail))
			return end, last, f.Truncate(end)
		}
	}
}

func findLastPayload(lines []byte) backupstore.PayloadID {
	for _, line := range slices.Backward(bytes.Split(lines, []byte("\n"))) {
		var m archive.Message
		if json.Unmarshal(line, &m) == nil {
			return backupstore.IDOf(&m)
		}
	}
	return backupstore.PayloadID{}
}
