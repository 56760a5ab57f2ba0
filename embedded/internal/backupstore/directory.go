package backupstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// Names of the files in a backup directory.
const (
	LogFile      = "log.jsonl"
	PayloadsFile = "payloads.jsonl"
	RequestsFile = "requests.jsonl"
)

// A directory is a [Store] in the file system.
type directory string

func (d directory) path(name string) string { return filepath.Join(string(d), name) }

// statLog returns an error unless the directory contains a log file that is not empty.
func (d directory) statLog() (fs.FileInfo, error) {
	info, err := os.Stat(d.path(LogFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w in %s: %s does not exist", ErrAbsent, d, LogFile)
	case err != nil:
		return nil, unreachable(err)
	case !info.Mode().IsRegular():
		return nil, damaged(fmt.Errorf("%s is not a regular file", d.path(LogFile)))
	case info.Size() == 0:
		return nil, fmt.Errorf("%w in %s: %s is empty", ErrAbsent, d, LogFile)
	}
	return info, nil
}

// maxTailBytes is more than the size of an entry and an incomplete line that follows it.
const maxTailBytes = 32 << 20

// End returns the last intact entry together with [ErrDamaged] if damaged lines follow it.
func (d directory) End(context.Context) (End, error) {
	info, err := d.statLog()
	if err != nil {
		return End{}, err
	}
	f, err := os.Open(d.path(LogFile))
	if err != nil {
		return End{}, unreachable(err)
	}
	defer f.Close()
	for size := int64(32 << 10); size <= maxTailBytes; size *= 4 {
		tail := make([]byte, min(size, info.Size()))
		if _, err := f.ReadAt(tail, info.Size()-int64(len(tail))); err != nil {
			return End{}, unreachable(fmt.Errorf("read %s: %w", f.Name(), err))
		}
		// The last part is an incomplete line that is still being written, if it is not empty.
		lines, isWhole := bytes.Split(tail, []byte("\n")), size >= info.Size()
		lines = lines[:len(lines)-1]
		if len(lines) == 0 && isWhole {
			return End{}, fmt.Errorf("%w in %s: %s has no complete entry", ErrAbsent, d, LogFile)
		}
		var damage error
		for i, line := range slices.Backward(lines) {
			if i == 0 && !isWhole {
				break
			}
			if h := archive.HeaderOf(line); h.Seq > 0 {
				return End{LedgerID: h.LedgerID, Seq: h.Seq, SHA256: events.DigestBytes(line), Time: h.Time, Written: info.ModTime()}, damage
			}
			damage = damaged(fmt.Errorf("the last line of %s is not an entry", f.Name()))
		}
		if isWhole {
			break
		}
	}
	return End{}, damaged(fmt.Errorf("the last line of %s is not an entry", f.Name()))
}

// wholeLog stops at the entry that End returns, because a crash or a running node may have left an
// incomplete line after it.
func (d directory) wholeLog(ctx context.Context) (*archive.Reader, error) {
	end, err := d.End(ctx)
	if err != nil {
		return nil, err
	}
	file, err := archive.Open(d.path(LogFile))
	if err != nil {
		return nil, unreachable(err)
	}
	var last archive.Header
	return archive.NewReader(end.Seq, func() ([]byte, error) {
		if last.Seq == end.Seq {
			return nil, io.EOF
		}
		body, err := file.Body()
		h := archive.HeaderOf(body)
		if last == (archive.Header{}) && h.Seq > 1 {
			return nil, damaged(fmt.Errorf("%s begins at entry %d", d.path(LogFile), h.Seq))
		}
		if h.Seq > 0 {
			last = h
		}
		return body, err
	}, file.Close), nil
}

func (d directory) Payloads(_ context.Context, use func(archive.Message) error) error {
	return d.readMessages(PayloadsFile, func(m archive.Message) error {
		if IsErased(m) {
			return nil
		}
		return use(m)
	})
}

// AccountedPayloads is like [Store.Payloads], but includes the erased ones of an older generation, whose log
// ends before their shreds.
func AccountedPayloads(ctx context.Context, s Store, use func(archive.Message) error) error {
	d, isDirectory := s.(directory)
	if isDirectory && d.isOlder() {
		return d.readMessages(PayloadsFile, use)
	}
	return s.Payloads(ctx, use)
}

// IsErased reports whether a line's payload has been overwritten with zeros (invariant B19).
func IsErased(m archive.Message) bool {
	return len(m.Data) > 0 && len(bytes.TrimLeft(m.Data, "\x00")) == 0
}

func (d directory) Requests(_ context.Context, use func(archive.Message) error) error {
	return d.readMessages(RequestsFile, use)
}

func (d directory) readMessages(name string, use func(archive.Message) error) error {
	var refused error
	_, err := archive.ReadMessages(d.path(name), func(m archive.Message) error { refused = use(m); return refused })
	switch {
	case refused != nil:
		return err
	case errors.Is(err, archive.ErrDamaged):
		return damaged(err)
	}
	return unreachable(err)
}

func (d directory) CheckComplete(context.Context) error { return nil }

func (d directory) Keyring(context.Context) ([]byte, error) {
	keyring, err := d.readShared(keyringName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, noKeyringError{string(d)}
	}
	return keyring, unreachable(err)
}

func (directory) KeyringCopies(context.Context) (map[string][]byte, error) {
	return map[string][]byte{}, nil
}

func (d directory) WriteKeyring(_ context.Context, keyring []byte, _ []string) error {
	if _, err := os.Stat(string(d)); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w in %s: the directory does not exist", ErrAbsent, d)
	}
	return unreachable(errors.Join(atomicfile.Write(d.path(keyringName), keyring, 0o600), os.RemoveAll(d.path(ownerKeysName))))
}
