package archive

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/s2"
	natsarchive "github.com/nats-io/nats-server/v2/server/archive"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// The names of the data file in a backup directory. NATS servers before version 2.15 used the
// legacy name, and wrote raw store files into it.
const (
	backupFile       = "stream.arc.s2"
	legacyBackupFile = "stream.tar.s2"
)

// OpenBackup opens a backup of the log created by "nats backup stream".
// Entries that had already been purged from the stream at that time are read from the archive.
func OpenBackup(dir string, archived *Segments) (*Reader, error) {
	first, newest, err := findArchivedPrefix(dir)
	if err != nil {
		return nil, err
	}
	r, _, err := openBackup(dir, first)
	if err != nil || first == 1 {
		return r, err
	}
	before, rest := archived.newEntryIterator(newest, first-1), r.next
	r.next = func() ([]byte, error) {
		if body, err := before(); !errors.Is(err, io.EOF) {
			return body, err
		}
		return rest()
	}
	return r, nil
}

// findArchivedPrefix returns the sequence number of the first entry in a backup, along with the
// `archived` event which shows that all earlier entries were moved to the archive. If the backup
// has no such event, findArchivedPrefix returns sequence number 1, so that the reader will report
// the earlier entries as missing.
func findArchivedPrefix(dir string) (first uint64, newest events.Archived, err error) {
	r, b, err := openBackup(dir, 0)
	if err != nil {
		return 0, newest, err
	}
	defer r.Close()
	for newest.Last+1 < b.state.FirstSeq || b.last == 0 {
		body, failed := r.next()
		if failed != nil {
			return 1, newest, nil //nolint:nilerr // the second pass reports the damage
		}
		if found, ok := eventlog.ArchivedIn(body); ok {
			newest = found
		}
	}
	return max(b.state.FirstSeq, 1), newest, nil
}

// openBackup opens a backup that must begin at the given sequence number. If that number is 0, the
// backup may begin at any entry.
func openBackup(dir string, first uint64) (*Reader, *backupReader, error) {
	if _, err := os.Stat(filepath.Join(dir, legacyBackupFile)); err == nil {
		return nil, nil, fmt.Errorf("%w: %s was created by a NATS server older than 2.15; restore the backup to a server and "+
			"read from that server instead", eventlog.ErrUnavailable, dir)
	}
	r, err := openFile(filepath.Join(dir, backupFile))
	if err != nil {
		return nil, nil, err
	}
	b := &backupReader{in: natsarchive.NewReader(s2.NewReader(r.read)), last: max(first, 1) - 1, anyFirst: first == 0}
	r.next = func() ([]byte, error) {
		body, err := b.next()
		var distrust *eventlog.Distrust
		if err == nil || errors.Is(err, io.EOF) || errors.As(err, &distrust) {
			return body, err
		}
		return nil, r.wrapReadError(err)
	}
	return r, b, nil
}

// backupReader reads the messages in a stream backup.
type backupReader struct {
	in       *natsarchive.Reader
	last     uint64 // sequence number of the last message that was read
	anyFirst bool
	state    struct {
		FirstSeq uint64 `json:"first_seq"`
		LastSeq  uint64 `json:"last_seq"`
	}
}

// next returns the body of the next message. When the server creates a backup, it silently omits
// any messages that it cannot read. To detect this, next checks the sequence numbers that it reads
// against the stream's last sequence number, which is recorded at the start of the backup.
func (b *backupReader) next() ([]byte, error) {
	for {
		h, err := b.in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil, io.ErrUnexpectedEOF // a complete backup has an end marker
		case err != nil:
			return nil, err
		case h.Sequence > 0:
			return b.readMessage(h)
		case h.Name == "state.json":
			if err := json.UnmarshalRead(io.LimitReader(b.in, maxLineBytes), &b.state); err != nil {
				return nil, err
			}
		case h.Name == "" && b.last < b.state.LastSeq:
			return nil, b.missingEntryError()
		case h.Name == "":
			return nil, io.EOF
		}
	}
}

func (b *backupReader) missingEntryError() error {
	return &eventlog.Distrust{Seq: b.last + 1, Reason: "the entry is missing from the backup"}
}

func (b *backupReader) readMessage(h *natsarchive.Header) ([]byte, error) {
	switch {
	case h.Sequence != b.last+1 && (b.last > 0 || !b.anyFirst):
		return nil, b.missingEntryError()
	case h.Name != wire.LogSubject:
		return nil, &eventlog.Distrust{Seq: h.Sequence, Reason: "the entry is stored under the wrong NATS subject"}
	case h.HeaderSize > maxLineBytes || h.PayloadSize > maxLineBytes:
		return nil, &eventlog.Distrust{Seq: h.Sequence, Reason: "the entry exceeds the maximum size"}
	}
	body := make([]byte, h.HeaderSize+h.PayloadSize)
	if _, err := io.ReadFull(b.in, body); err != nil {
		return nil, err
	}
	b.last = h.Sequence
	return body[h.HeaderSize:], nil
}
