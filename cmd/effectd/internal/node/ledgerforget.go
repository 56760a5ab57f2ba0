package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/objectstore"
)

// ledgerForgetMarkCmd lets a node start without a backup or an archive that is lost or unreachable.
type ledgerForgetMarkCmd struct {
	cli.DataDirFlag
	Mark string `arg:"" enum:"backup,archive" help:"The mark that is lost or unreachable: backup or archive."`
}

// forgetMarkResult is the command's JSON output.
type forgetMarkResult struct {
	Mark string `json:"mark"`
	// Pending is true if no node is running, so that the next start applies the request.
	Pending bool `json:"pending"`
	// Backup tells what the loss of the archive means for a restore.
	Backup string `json:"backup,omitzero"`
}

// Run implements the command.
func (c *ledgerForgetMarkCmd) Run(e *cli.Env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	isRunning := errors.Is(home.Unlocked(h.Dir()), home.ErrLocked)
	isPending, err := trust.ForgetMark(c.Data, c.Mark)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(e.Ctx, nodectl.ReloadTimeout)
	defer cancel()
	for isRunning {
		// A waiting node restarts, and removes node.json before it accepts the request.
		if !isPending() {
			if _, err := connect.Node(h); err == nil {
				break
			}
		}
		if !wait.For(ctx, 50*time.Millisecond) {
			return fmt.Errorf("the request is saved, but the running node has not accepted it yet; check effectd ledger status: %w", ctx.Err())
		}
	}
	r := forgetMarkResult{Mark: c.Mark, Pending: !isRunning}
	if c.Mark == "archive" {
		r.Backup = describeBackupWithoutArchive(e, h)
	}
	e.Show(r, func(p *cli.Page) {
		from := "no longer waits"
		if !isRunning {
			from = "will not wait at its next start"
		}
		p.Line("The node " + from + " for the " + c.Mark + ", and records this in the log when it leads. A rollback that only the " + c.Mark + " could have shown will not be detected.")
		if c.Mark == "backup" {
			p.Line("If the backup returns, it is compared with the log before anything is written to it, and is required again. " + describeNewBackup(c.Data))
		} else {
			p.Line(r.Backup)
		}
	})
	return nil
}

func describeNewBackup(data string) string {
	if embedded.IsArchiveForgotten(data) {
		return "Warning: archived entries were given up too, and a new backup cannot be complete or restored without them. " +
			"Keep copies of the whole data directory, and any export."
	}
	return "Otherwise, a new backup begins once its directory or bucket exists. It cannot be complete if any archived entry is lost."
}

// backupCheckTimeout limits how long forget-mark reads a large or unreachable backup.
const backupCheckTimeout = 15 * time.Second

// describeBackupWithoutArchive reads the backup, because the cause of the archive's loss, such as a
// lifecycle rule, may have removed the same entries there.
func describeBackupWithoutArchive(e *cli.Env, h *home.Home) string {
	const rule = "A backup that lacks the lost entries cannot be restored, and that includes any new one. "
	location := findBackupLocation(e, h)
	if location == "" {
		return rule + "Keep any older backup or export, and check it with: effectd verify --from LOCATION"
	}
	ctx, cancel := context.WithTimeout(e.Ctx, backupCheckTimeout)
	defer cancel()
	entries, err := countBackupEntries(ctx, location)
	switch {
	case err == nil:
		return fmt.Sprintf("The backup in %s has entries 1 to %d, and may be their only copy. A restore needs all of them, "+
			"so keep that backup, and remove any lifecycle rule from it.", location, entries)
	case ctx.Err() != nil, errors.Is(err, objectstore.ErrUnavailable):
		return rule + "The backup could not be checked here, so run: effectd verify --from " + hint.Quote(location)
	}
	return fmt.Sprintf("Warning: the backup in %s could not be read in full: %v. ", location, err) + rule +
		"Bring the deleted files back if you can. Until then, keep copies of the whole data directory, and any export."
}

// findBackupLocation returns "" if neither the environment nor the settings name a backup.
func findBackupLocation(e *cli.Env, h *home.Home) string {
	if location, _ := e.BackupFromEnvironment(); location != "" {
		return location
	}
	h, err := home.Open(h.Dir(), h.LoadedConfigDir())
	if err != nil {
		return ""
	}
	settings, _ := h.LoadConfig() // the node reports invalid settings
	return cmp.Or(settings.Backup, settings.WithheldBackup())
}

func countBackupEntries(ctx context.Context, location string) (count uint64, err error) {
	log, err := offline.OpenBackup(ctx, location)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	for ; ctx.Err() == nil; count++ {
		switch entry, err := log.Entry(); {
		case errors.Is(err, io.EOF) && count > 0:
			return count, nil
		case err != nil:
			return count, err
		case entry.Seq != count+1:
			return count, fmt.Errorf("entry %d is missing", count+1)
		}
	}
	return count, ctx.Err()
}
