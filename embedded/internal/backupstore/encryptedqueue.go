package backupstore

import (
	"context"
	"encoding/json/v2"
	"slices"

	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/events/archive"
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

// Decrypt decrypts the requests with a key, which may be nil. It removes those for which that fails, and
// returns their number.
func (q *Queue) Decrypt(key *sealed.Key) (unreadable int) {
	var readable []archive.Message
	for _, m := range q.Requests {
		if m.Subject == encryptedSubject {
			line, err := key.Decrypt(m.Data)
			m = archive.Message{}
			if err != nil || json.Unmarshal(line, &m) != nil {
				unreadable++
				continue
			}
		}
		readable = append(readable, m)
	}
	q.Requests = readable
	return unreadable
}

// encryptStoredQueue returns the encrypted lines of a copy that is no longer updated, or nil if it has
// nothing to encrypt. A damaged copy keeps its first lines, and is marked as outdated.
func encryptStoredQueue(ctx context.Context, key *sealed.Key, stored lineSource) (lines []archive.Message, _ error) {
	err := stored(ctx, func(m archive.Message) error { lines = append(lines, m); return nil })
	switch {
	case isLost(err):
		lines = append(lines, archive.Message{Subject: keptSubject})
	case err != nil || !slices.ContainsFunc(lines, isPlainRequest):
		return nil, err
	}
	return encryptRequests(key, lines)
}

// EncryptQueue encrypts the copy of the queue in a directory that is no longer updated.
func EncryptQueue(ctx context.Context, dir string, key *sealed.Key) error {
	d := directory(dir)
	lines, err := encryptStoredQueue(ctx, key, d.Requests)
	if lines == nil {
		return err
	}
	return archive.ReplaceMessages(d.path(RequestsFile), lines)
}
