package backupstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// Each failure of a [Store] matches one of these errors, except that an entry or callback can fail
// for its own reasons.
var (
	// ErrAbsent means that the location holds no backup, or that the backup has no keyring.
	ErrAbsent = errors.New("there is no backup")
	// ErrUnreachable means that nothing is known about the backup, for example because the store
	// did not respond, rejected the credentials or has no such bucket.
	ErrUnreachable = errors.New("the backup is unreachable")
	// ErrDamaged means that a part of the backup is missing or has been altered.
	ErrDamaged = errors.New("the backup is damaged")
)

// A Store is the location of a backup. It never creates a directory or a bucket.
type Store interface {
	// End describes the last entry of the newest generation, in constant time.
	End(ctx context.Context) (End, error)
	// Digest returns the digest of an entry of the newest generation, or "" if the backup ends before
	// that entry. It does not read the whole log.
	Digest(ctx context.Context, seq uint64) (events.Digest, error)
	// LogAfter opens the log of the newest generation, and does not read the entries up to the given
	// one. The caller must close the reader.
	LogAfter(ctx context.Context, seq uint64) (*archive.Reader, error)
	// Payloads calls `use` for each sealed payload. A payload may occur more than once.
	Payloads(ctx context.Context, use func(archive.Message) error) error
	// ExpiredUpTo returns the ledger time up to which payloads have expired, or 0 (invariant B16).
	ExpiredUpTo(ctx context.Context, ledger events.LedgerID) (events.Instant, error)
	// Requests calls `use` for each line of the copy of the queue. See [ReadQueue].
	Requests(ctx context.Context, use func(archive.Message) error) error
	// CheckComplete returns [ErrDamaged] if objects that the last update left behind are missing. A
	// directory has no such record.
	CheckComplete(ctx context.Context) error
	// Keyring returns the encrypted keyring.
	Keyring(ctx context.Context) ([]byte, error)
	// KeyringCopies returns the copies of the keyring by their locations. They may have keys that the
	// keyring lacks (invariant B8). A directory has none.
	KeyringCopies(ctx context.Context) (map[string][]byte, error)
	// WriteKeyring replaces the encrypted keyring atomically and durably. It deletes the given copies,
	// whose keys the new keyring must contain.
	WriteKeyring(ctx context.Context, keyring []byte, replaced []string) error
	// OwnerSavesKeys reports whether RecordOwnerSavesKeys has been called since WriteKeyring.
	OwnerSavesKeys(ctx context.Context) (bool, error)
	RecordOwnerSavesKeys(ctx context.Context) error
}

// An End describes the last entry in a backup, or in one of its objects.
type End struct {
	LedgerID events.LedgerID
	Seq      uint64
	SHA256   events.Digest
	Time     events.Instant
	// Generation is recorded only in object storage, and is 0 in a directory.
	Generation events.Instant
	// Written is when the file or object was last written, by the clock of the store.
	Written time.Time
}

const (
	keyringName       = "keyring.json"
	keyringCopyPrefix = "keyrings/"
)

// Open returns the store at a directory or an s3:// URL. It does not access the store.
func Open(location string) (Store, error) {
	if !objectstore.IsURL(location) {
		return directory(location), nil
	}
	b, err := objectstore.Open(location)
	if err != nil {
		return nil, unreachable(err)
	}
	return objects{b}, nil
}

// EntriesAfter calls `use` for each entry of a backup's log after the given one, in order.
func EntriesAfter(ctx context.Context, s Store, seq uint64, use func(events.Stored) error) error {
	log, err := s.LogAfter(ctx, seq)
	if err != nil {
		return err
	}
	defer log.Close()
	for ctx.Err() == nil {
		entry, err := log.Entry()
		var distrust *eventlog.Distrust
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.As(err, &distrust) && !distrust.Newer:
			return damaged(err)
		case err != nil:
			return err
		}
		if err := use(entry); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func unreachable(cause error) error {
	if cause == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnreachable, cause)
}

func damaged(cause error) error { return fmt.Errorf("%w: %w", ErrDamaged, cause) }

type noKeyringError struct{ location string }

func (e noKeyringError) Error() string { return "the backup in " + e.location + " has no keyring" }
func (noKeyringError) Unwrap() error   { return ErrAbsent }
