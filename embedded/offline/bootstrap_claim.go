package offline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/objectstore"
)

// claimPrefix begins the name of an empty file, which ends with the ID of the ledger that has claimed
// a backup's location.
const claimPrefix = ".ledger-"

// A backupLocation is the directory or the s3:// URL in which a new ledger will keep its backup. The
// ledger claims it before it exists, because it can send long before its first backup is complete
// (invariant M15).
type backupLocation string

// checkVacant returns an error if the location has anything but the given ledger's claim. Unrelated
// files count too, because the location may then be a mistyped parent of the real backup.
func (l backupLocation) checkVacant(ctx context.Context, own events.LedgerID) error {
	names, err := l.list(ctx, "")
	if err != nil {
		return err
	}
	i := slices.IndexFunc(names, func(name string) bool { return name != "" && !isIncidental(name) })
	if i >= 0 {
		return fmt.Errorf("%s contains %s, but no complete backup; a new ledger needs an empty location", l, names[i])
	}
	return l.checkClaims(ctx, own)
}

// isIncidental reports whether a file manager, a volume mount or the file system may have created a file.
func isIncidental(name string) bool { return name == "lost+found" || strings.HasPrefix(name, ".") }

// hasOwnersFiles reports whether a directory exists, and has a file that is not incidental.
func hasOwnersFiles(dir string) bool {
	files, _ := os.ReadDir(dir)
	return slices.ContainsFunc(files, func(f os.DirEntry) bool { return !isIncidental(f.Name()) })
}

// claim writes a ledger's claim, and then looks for others. Of two ledgers that claim at the same
// time, at least one finds the other, even in a store without conditional writes.
func (l backupLocation) claim(ctx context.Context, id events.LedgerID) (err error) {
	switch name := claimPrefix + string(id); {
	case l == "":
	case objectstore.IsURL(string(l)):
		err = l.withBucket(func(b *objectstore.Bucket) error { return b.Put(ctx, name, nil) })
	default:
		err = atomicfile.Write(filepath.Join(string(l), name), nil, 0o600)
	}
	if err != nil {
		return fmt.Errorf("the backup in %s cannot be written: %w", l, err)
	}
	return l.checkClaims(ctx, id)
}

// withdraw removes the claim of a ledger that has never been finished.
func (l backupLocation) withdraw(ctx context.Context, id events.LedgerID) error {
	name := claimPrefix + string(id)
	if objectstore.IsURL(string(l)) {
		return l.withBucket(func(b *objectstore.Bucket) error { return b.Delete(ctx, name) })
	}
	if err := os.Remove(filepath.Join(string(l), name)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

var errClaimed = errors.New("has been claimed")

func (l backupLocation) checkClaims(ctx context.Context, own events.LedgerID) error {
	names, err := l.list(ctx, claimPrefix)
	for _, name := range names {
		// The name of a file that is still being written has an extension.
		if id, _, _ := strings.Cut(strings.TrimPrefix(name, claimPrefix), "."); id != string(own) {
			return fmt.Errorf("%s %w by ledger %s, which may have sent requests although it has no backup yet; "+
				"only if that ledger is gone and has sent nothing, remove %s there", l, errClaimed, id, name)
		}
	}
	return err
}

// list returns at least the first few names that have the given prefix.
func (l backupLocation) list(ctx context.Context, prefix string) (names []string, err error) {
	switch {
	case l == "":
	case objectstore.IsURL(string(l)):
		err = l.withBucket(func(b *objectstore.Bucket) error {
			objects, err := b.List(ctx, prefix, "", 100)
			for _, o := range objects {
				names = append(names, o.Name)
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("the backup in %s cannot be read: %w", l, err)
		}
	default:
		entries, err := os.ReadDir(string(l))
		if err != nil {
			return nil, fmt.Errorf("the backup's directory cannot be read: %w; mount it, or create it if the ledger is new", err)
		}
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), prefix) {
				names = append(names, e.Name())
			}
		}
	}
	return names, nil
}

func (l backupLocation) withBucket(use func(*objectstore.Bucket) error) error {
	b, err := objectstore.Open(string(l))
	if err != nil {
		return err
	}
	return use(b)
}
