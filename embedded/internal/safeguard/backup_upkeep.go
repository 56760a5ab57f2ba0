package safeguard

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events/base/wait"
)

// Upkeep is the work on what a backup already has: checking, repairing, merging and pruning. It runs
// beside the updates, which never wait for it.

const (
	// recheckInterval is how often the files of a directory are checked even if they seem
	// unmodified, and the least time between two prunings.
	recheckInterval = 24 * time.Hour
	// retryFactor is how many times longer than a failed check of a directory the next one waits.
	retryFactor = 10
)

// runUpkeep follows each update with upkeep, until ctx is canceled.
func (b *Backup) runUpkeep(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.upkeepNow:
		}
		began := time.Now()
		if err := b.upkeepAndReport(ctx); err != nil && b.objects == nil {
			wait.For(ctx, min(retryFactor*time.Since(began), recheckInterval))
		}
	}
}

func (b *Backup) upkeepAndReport(ctx context.Context) (err error) {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case b.upkeepTurn <- struct{}{}:
		defer func() { <-b.upkeepTurn }()
	}
	if b.objects != nil {
		err = b.objects.upkeep(ctx)
	} else {
		err = errors.Join(b.eraseShredded(ctx), b.encryptOlderQueues(ctx), b.checkFiles(ctx, b.update))
	}
	const check = "backup_upkeep"
	switch before := b.upkeepFailure.Load(); {
	case err == nil:
		b.upkeepFailure.Store(nil)
		b.guard.problems.Clear(check)
	case ctx.Err() == nil:
		if before == nil {
			b.logger.Error("cannot check or prune the backup", "directory", b.dir, "error", err)
		}
		b.upkeepFailure.Store(before.continued(err))
		b.guard.problems.Raise(monitor.Problem{Check: check, After: max(b.interval, minBackupGrace), Message: "the backup in " + b.dir +
			" cannot be checked, repaired or pruned, so damage and deleted payloads may remain in it: " + describeFailure(err)})
	}
	return err
}

// A fileCheck records when a file of a backup directory was last checked.
type fileCheck struct {
	at      time.Time // when the check ended
	changes int       // the value of [trackedFile.changes] when it began
}

// run calls `check` if the file has been changed from outside, or has not been checked for a day.
func (c *fileCheck) run(changes int, check func() error) error {
	if changes == c.changes && time.Since(c.at) < recheckInterval {
		return nil
	}
	err := check()
	if err == nil {
		*c = fileCheck{time.Now(), changes}
	}
	return err
}
