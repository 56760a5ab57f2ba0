package archive

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/go-json-experiment/json"
	"github.com/klauspost/compress/s2"
	natsarchive "github.com/nats-io/nats-server/v2/server/archive"

	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// File names in a backup. NATS servers before 2.15 wrote their raw store files instead.
const (
	backupFile       = "stream.arc.s2"
	legacyBackupFile = "stream.tar.s2"
)

// OpenBackup opens a backup of the log created by "nats backup stream".
func OpenBackup(dir string) (*Reader, error) {
	if _, err := os.Stat(filepath.Join(dir, legacyBackupFile)); err == nil {
		return nil, fmt.Errorf("%w: %s was created by a NATS server older than 2.15; restore it to a server and read from "+
			"that server instead", eventlog.ErrUnavailable, dir)
	}
	r, err := openFile(filepath.Join(dir, backupFile))
	if err != nil {
		return nil, err
	}
	b := &backup{in: natsarchive.NewReader(s2.NewReader(r.read))}
	r.next = func() ([]byte, error) {
		body, err := b.next()
		var distrust *eventlog.Distrust
		if err == nil || errors.Is(err, io.EOF) || errors.As(err, &distrust) {
			return body, err
		}
		return nil, r.unreadable(err)
	}
	return r, nil
}

// backup reads the messages in a stream backup.
type backup struct {
	in    *natsarchive.Reader
	last  uint64 // sequence of the previous message
	state struct {
		LastSeq uint64 `json:"last_seq"`
	}
}

// next returns the body of the next message. The server silently omits messages that it cannot
// read, so next checks against the last sequence recorded at the start of the backup.
func (b *backup) next() ([]byte, error) {
	for {
		h, err := b.in.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil, io.ErrUnexpectedEOF // a complete backup has an end marker
		case err != nil:
			return nil, err
		case h.Sequence > 0:
			return b.message(h)
		case h.Name == "state.json":
			if err := json.UnmarshalRead(io.LimitReader(b.in, maxLineBytes), &b.state); err != nil {
				return nil, err
			}
		case h.Name == "" && b.last < b.state.LastSeq:
			return nil, b.missing()
		case h.Name == "":
			return nil, io.EOF
		}
	}
}

func (b *backup) missing() error {
	return &eventlog.Distrust{Seq: b.last + 1, Reason: "missing from the backup"}
}

func (b *backup) message(h *natsarchive.Header) ([]byte, error) {
	switch {
	case h.Sequence != b.last+1:
		return nil, b.missing()
	case h.Name != wire.LogSubject:
		return nil, &eventlog.Distrust{Seq: h.Sequence, Reason: "stored under the wrong subject"}
	case h.HeaderSize > maxLineBytes || h.PayloadSize > maxLineBytes:
		return nil, &eventlog.Distrust{Seq: h.Sequence, Reason: "larger than the maximum entry size"}
	}
	body := make([]byte, h.HeaderSize+h.PayloadSize)
	if _, err := io.ReadFull(b.in, body); err != nil {
		return nil, err
	}
	b.last = h.Sequence
	return body[h.HeaderSize:], nil
}
