package safeguard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
)

// A fileStamp records a backup file's identity, size and modification time as of this node's last
// write, so that later changes can be detected. The zero value does not match any file.
type fileStamp struct{ info os.FileInfo }

func newFileStamp(path string) fileStamp {
	// If Stat fails, the stamp matches nothing, so the file is checked again.
	info, _ := os.Stat(path)
	return fileStamp{info}
}

// matches reports whether the file at path has been neither replaced nor modified since the stamp
// was taken.
func (s fileStamp) matches(path string) bool {
	now := newFileStamp(path).info
	return s.info != nil && now != nil && os.SameFile(s.info, now) && s.info.Size() == now.Size() && s.info.ModTime().Equal(now.ModTime())
}

// checkLogFile verifies the exported log at path when this node has not written the file recently.
// If the file is damaged, checkLogFile rewrites it from the live log. To avoid losing data, it does
// so only if the live log contains the file's last entry.
func (b *Backup) checkLogFile(ctx context.Context, path string) error {
	file, err := archive.Append(path)
	if err != nil {
		return fmt.Errorf("%w; move the file elsewhere, and the node will write a new one", err)
	}
	last := file.Last()
	if err := file.Close(); err != nil || last.Seq == 0 {
		return err
	}
	found, err := eventlog.Seen(ctx, b.log, last.Seq)
	if errors.Is(err, eventlog.ErrUntrusted) || err == nil && found.SHA256 != last.SHA256 {
		return b.foreignBackupError()
	}
	if err != nil {
		return err
	}
	line, err := archive.FindBreak(ctx, path)
	if err != nil || line == 0 {
		return err
	}
	b.logger.Warn("rewriting a damaged backup file", "file", path, "line", line)
	fresh := path + ".new"
	if err := os.RemoveAll(fresh); err != nil {
		return err
	}
	if err := b.appendLog(ctx, fresh); err != nil {
		return err
	}
	return errors.Join(os.Rename(fresh, path), atomicfile.Sync(filepath.Dir(path)))
}

func (b *Backup) foreignBackupError() error {
	return fmt.Errorf("backup directory %s either belongs to a different log or contains entries that are missing from this "+
		"ledger's log", b.dir)
}

// checkPayloadFile determines where the backup of payloads should resume, both as a file offset and
// as a stream sequence number. If a line of the file is damaged, it saves a copy of the file and
// truncates the original just before that line, so that the remaining payloads are read from the
// stream again.
func (b *Backup) checkPayloadFile(path string, stream jetstream.StreamState) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	var last archive.Message
	end, err := archive.ReadMessages(path, func(m archive.Message) error { last = m; return nil })
	if errors.Is(err, archive.ErrDamaged) {
		// Keep a copy, because the stream may no longer contain the payloads that follow the
		// damaged line.
		kept := fmt.Sprintf("%s.damaged-%d", path, time.Now().UnixNano())
		b.logger.Warn("rewriting a damaged backup file", "file", path, "copy", kept, "error", err)
		var text []byte
		if text, err = os.ReadFile(path); err == nil {
			err = atomicfile.Write(kept, text, 0o600)
		}
	}
	if err == nil {
		err = f.Truncate(end)
	}
	b.payloadEnd, b.payloadSeq = end, last.Seq
	if stream.LastSeq < last.Seq || stream.Msgs > 0 && events.InstantOf(stream.FirstTime) > last.Time {
		b.payloadSeq = 0 // a restore has renumbered the stream
	}
	return errors.Join(err, f.Close())
}
