package offline

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events/archive"
)

type (
	// A Rehash is the progress of [RehashBackup], which the caller saves as JSON after a run that succeeds.
	Rehash = backupstore.Rehash
	// Rehashed describes a call of [RehashBackup].
	Rehashed = backupstore.Rehashed
)

// RehashBackup checks part of the entries up to `skipped`, which earlier runs have audited. The caller
// must just have audited that entry and all later ones.
func RehashBackup(ctx context.Context, location string, progress *Rehash, skipped uint64) (Rehashed, error) {
	store, err := backupstore.Open(location)
	if err != nil {
		return Rehashed{}, err
	}
	r, err := progress.Run(ctx, store, skipped)
	if errors.Is(err, backupstore.ErrDamaged) {
		err = fmt.Errorf("rehash %s: %w; restart the node that writes this backup, which then checks it and rewrites damaged entries", location, err)
	}
	return r, err
}

// DescribeRehashed returns a sentence about a run that has skipped entries.
func DescribeRehashed(r Rehashed) string {
	if r.Entries == r.Skipped {
		return "Rehashed every entry that earlier runs have audited."
	}
	return fmt.Sprintf("Rehashed %s of the %s entries that earlier runs have audited. The current round of rehashing is %d%% complete.",
		words.Number(int64(r.Entries)), words.Number(int64(r.Skipped)), r.RoundPercent)
}

// checkBesideLog makes the checks of [OpenBackup] and [CheckBackup] that need no root key. Unless
// readsPayloads is set, it leaves out the payloads of a backup that has any.
func checkBesideLog(ctx context.Context, location string, end *aggregate.State, readsPayloads bool) (BackupReport, error) {
	store, err := backupstore.Open(location)
	if err != nil {
		return BackupReport{}, err
	}
	hasPayloads := false
	err = store.Payloads(ctx, func(archive.Message) error {
		hasPayloads = true
		if readsPayloads {
			return nil
		}
		return io.EOF
	})
	if err != nil && !errors.Is(err, io.EOF) {
		return BackupReport{}, fmt.Errorf("check the payloads in %s: %w", location, err)
	}
	return checkBackup(ctx, location, home.RootKeys{}, end, readsPayloads || !hasPayloads)
}
