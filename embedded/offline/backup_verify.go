package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
)

// OpenBackup opens the log of the backup in a directory or at an s3:// URL. It first checks the
// backup's payloads and queued requests, and returns an error if they are damaged or if an object
// is known to be missing. The caller must close the reader.
func OpenBackup(ctx context.Context, location string) (*archive.Reader, error) {
	store, err := backupstore.Open(location)
	if err != nil {
		return nil, err
	}
	ignore := func(archive.Message) error { return nil }
	if err := store.Payloads(ctx, ignore); err != nil {
		return nil, err
	}
	if err := store.Requests(ctx, ignore); err != nil {
		return nil, err
	}
	if err := store.CheckComplete(ctx); err != nil {
		return nil, err
	}
	return store.LogAfter(ctx, 0)
}

// OpenBackupLog opens a backup's log at the given entry, or at its last entry if that is earlier. Of
// the earlier entries, it checks only that their objects are listed. The caller must close the reader.
func OpenBackupLog(ctx context.Context, location string, first uint64) (*archive.Reader, error) {
	store, end, err := openExistingBackup(ctx, location)
	if err != nil {
		return nil, err
	}
	if err := backupstore.CheckListing(ctx, store); err != nil {
		return nil, err
	}
	return store.LogAfter(ctx, min(max(first, 1), end.Seq)-1)
}

// A BackupReport describes a backup that [CheckBackup] has accepted.
type BackupReport struct {
	// Seq and Time are those of the backup's last entry.
	Seq  uint64         `json:"seq"`
	Time events.Instant `json:"time"`
	// Keyring is "verified", "encrypted" if there is no root key to decrypt it, or "absent" if the owner
	// saves the keys.
	Keyring string `json:"keyring"`
	// Archived is the last entry of the ledger's archive, if that is ahead of the backup.
	Archived uint64 `json:"archived,omitzero"`
	// MissingPayloads lists the effects whose payloads the backup lacks, and the ledger may lack too.
	MissingPayloads []events.EffectID `json:"missing_payloads,omitempty"`
	// Rehashed is set by a caller that has resumed an audit.
	Rehashed Rehashed `json:"rehashed,omitzero"`
}

// CheckBackup compares the other parts of a backup with the state at the end of its log. It returns
// an error if nothing saves the keys, if the keyring is damaged or lacks a key, if the root key does not
// decrypt it or the queue, or if a payload that the ledger must still have is missing or altered.
func CheckBackup(ctx context.Context, location string, root home.RootKeys, end *aggregate.State) (BackupReport, error) {
	return checkBackup(ctx, location, root, end, true)
}

func checkBackup(ctx context.Context, location string, root home.RootKeys, end *aggregate.State, readsPayloads bool) (r BackupReport, err error) {
	store, err := backupstore.Open(location)
	if err != nil {
		return r, err
	}
	head := end.Head()
	r.Seq, r.Time = head.Seq, head.Clock.WallTime(head.Time)
	if err := CheckKeysAreSaved(ctx, location); err != nil {
		return r, err
	}
	queue, err := backupstore.ReadQueue(ctx, store) // before the keyring, which gets each key first
	if err != nil {
		return r, fmt.Errorf("check the queued requests in %s: %w", location, err)
	}
	var key *sealed.Key
	if r.Keyring, key, err = checkKeyring(ctx, store, root, end, queue); err != nil {
		return r, fmt.Errorf("check the keyring in %s: %w", location, err)
	}
	if _, err := store.ExpiredUpTo(ctx, head.LedgerID); err != nil {
		return r, fmt.Errorf("check the record of expired payloads in %s: %w", location, err)
	}
	if readsPayloads {
		if r.MissingPayloads, err = checkPayloads(ctx, store, end, key); err != nil {
			return r, fmt.Errorf("check the payloads in %s: %w", location, err)
		}
	}
	if dir := head.Archived.Dir; dir != "" {
		// The archive need not be reachable from here. A running node may have extended both.
		if m, _ := archive.Newest(dir); m != nil && m.LedgerID == head.LedgerID {
			if now, err := store.End(ctx); err == nil && m.Last > now.Seq && m.Generation() >= now.Generation {
				r.Archived = m.Last
			}
		}
	}
	return r, nil
}

// CheckKeysAreSaved returns an error unless a backup has a keyring, or records that the owner saves the keys.
func CheckKeysAreSaved(ctx context.Context, location string) error {
	store, err := backupstore.Open(location)
	if err != nil {
		return err
	}
	if _, err := store.Keyring(ctx); !errors.Is(err, backupstore.ErrAbsent) {
		return err
	}
	if isSaved, err := store.OwnerSavesKeys(ctx); isSaved || err != nil {
		return err
	}
	return fmt.Errorf("the backup in %s has no keyring, so it cannot be restored without a copy of the ledger's keys%s", location,
		cmp.Or(describeKeyringCopies(ctx, store), "; "+home.BackupKeysRemedy))
}

// checkKeyring also returns the payload key, if the root key decrypts one.
func checkKeyring(ctx context.Context, store backupstore.Store, root home.RootKeys, end *aggregate.State, queue backupstore.Queue) (result string, _ *sealed.Key, err error) {
	text, err := store.Keyring(ctx)
	switch {
	case errors.Is(err, backupstore.ErrAbsent):
		return "absent", nil, nil
	case err != nil:
		return "", nil, err
	}
	copies, err := store.KeyringCopies(ctx)
	if err != nil {
		return "", nil, err
	}
	for location, stored := range copies {
		if err := keyring.Check(stored); err != nil {
			return "", nil, fmt.Errorf("%w; delete the copy %s", err, location)
		}
	}
	if root.Current == "" {
		return "encrypted", nil, keyring.Check(text)
	}
	ring, _, err := keyring.Open(text, root.Current, root.Previous)
	switch head := end.Head(); {
	case errors.Is(err, keyring.ErrWrongKey):
		return "", nil, fmt.Errorf("%w; check %s", err, root.Source())
	case err != nil:
		return "", nil, err
	case ring.LedgerID != head.LedgerID:
		return "", nil, fmt.Errorf("it belongs to ledger %s, but the log belongs to ledger %s", ring.LedgerID, head.LedgerID)
	}
	ring.AddCopies(copies, root.Current, root.Previous)
	const remedy = "copy keys/payload.xk to the node that writes this backup, and start that node with the root key"
	for _, c := range end.Head().Keys {
		if c.Key == events.KeyOfPayloads && !ring.Has(c.PublicKey) {
			return "", nil, fmt.Errorf("it lacks the payload key %s; %s", c.PublicKey, remedy)
		}
	}
	if end.Protects("") && len(ring.NewestFirst(events.KeyOfPayloads)) == 0 {
		return "", nil, errors.New("it has no payload key; " + remedy)
	}
	key, _ := sealed.ParseKey(keyring.FormatPayloadKeys(ring.NewestFirst(events.KeyOfPayloads))) // nil decrypts nothing
	if n := queue.Decrypt(key); n > 0 {
		return "", nil, fmt.Errorf("it cannot decrypt %s; unless the backup's copy of the queue is damaged, %s", words.Count(n, "queued request", "queued requests"), remedy)
	}
	return "verified", key, nil
}
