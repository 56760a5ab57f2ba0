package backupstore

import (
	"context"
	"encoding/json/v2"
	"errors"
	"slices"

	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// encryptedSubject marks a line whose data is a request's own line, encrypted with the payload key
// (invariant B18). It has the request's sequence number and time.
const encryptedSubject = "encrypted"

func isPlainRequest(m archive.Message) bool {
	return !slices.Contains([]string{encryptedSubject, removedSubject, keptSubject}, m.Subject)
}

// encryptRequests returns the lines with each request encrypted, unless the key is nil.
func encryptRequests(key *sealed.Key, lines []archive.Message) ([]archive.Message, error) {
	lines = slices.Clone(lines)
	for i, m := range lines {
		if key == nil || !isPlainRequest(m) {
			continue
		}
		line, err := json.Marshal(m)
		if err != nil {
			return nil, err
		}
		lines[i] = archive.Message{Seq: m.Seq, Time: m.Time, Subject: encryptedSubject, Data: key.Encrypt(line)}
	}
	return lines, nil
}

// decryptRequest returns a line as it was before any encryption. The key may be nil.
func decryptRequest(key *sealed.Key, m archive.Message) (plain archive.Message, isReadable bool) {
	if m.Subject != encryptedSubject {
		return m, true
	}
	line, err := key.Decrypt(m.Data)
	isReadable = err == nil && json.Unmarshal(line, &plain) == nil
	return plain, isReadable
}

// Decrypt decrypts the requests with a key, which may be nil. It removes those for which that fails, and
// returns their number.
func (q *Queue) Decrypt(key *sealed.Key) (unreadable int) {
	var readable []archive.Message
	for _, m := range q.Requests {
		plain, isReadable := decryptRequest(key, m)
		if isReadable {
			readable = append(readable, plain)
		}
	}
	unreadable, q.Requests = len(q.Requests)-len(readable), readable
	return unreadable
}

// A QueueEdit returns the new lines of a copy that is no longer updated.
type QueueEdit func(lines []archive.Message) (_ []archive.Message, isChanged bool, _ error)

// EncryptRequests returns the edit of invariant B18.
func EncryptRequests(key *sealed.Key) QueueEdit {
	return func(lines []archive.Message) ([]archive.Message, bool, error) {
		encrypted, err := encryptRequests(key, lines)
		return encrypted, slices.ContainsFunc(lines, isPlainRequest), err
	}
}

// EraseRequests returns the edit of invariant B19, which removes the requests whose payloads have the
// given subjects.
func EraseRequests(loadKey func() (*sealed.Key, error), subjects map[string]bool) QueueEdit {
	return func(lines []archive.Message) ([]archive.Message, bool, error) {
		key, err := loadKey()
		if err != nil {
			return nil, false, err
		}
		kept := slices.DeleteFunc(slices.Clone(lines), func(m archive.Message) bool {
			m, _ = decryptRequest(key, m)
			return key.MatchesQueued(m.Subject, m.Data, subjects)
		})
		return kept, len(kept) < len(lines), nil
	}
}

// apply returns the edited lines, or nil if nothing changes. A damaged copy keeps its first lines, and is
// marked as outdated. One in cold storage is an error, because its owner can bring it back.
func (edit QueueEdit) apply(ctx context.Context, stored lineSource) (lines []archive.Message, _ error) {
	err := stored(ctx, func(m archive.Message) error { lines = append(lines, m); return nil })
	isDamaged := isLost(err) && !errors.Is(err, objectstore.ErrColdStorage)
	if isDamaged {
		lines = append(lines, archive.Message{Subject: keptSubject})
	} else if err != nil {
		return nil, err
	}
	lines, isChanged, err := edit(lines)
	if err != nil || !isChanged && !isDamaged {
		return nil, err
	}
	return lines, nil
}

// EditQueue edits the copy of the queue in a directory.
func EditQueue(ctx context.Context, dir string, edit QueueEdit) error {
	d := directory(dir)
	lines, err := edit.apply(ctx, d.Requests)
	if lines == nil {
		return err
	}
	return archive.ReplaceMessages(d.path(RequestsFile), lines)
}
