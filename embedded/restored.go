package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/embedded/internal/trust"
	"github.com/effectd/effectd/events/archive"
)

// indexRestoredRequests makes `effect.get` report the restored requests as queued.
func (q *requestQueue) indexRestoredRequests() {
	_, _ = archive.ReadMessages(site.RestoredRequestsFile(q.dir), func(m archive.Message) error { q.intake.AddRestored(m); return nil })
}

// submitRestoredRequests submits the requests that were restored from a backup, ahead of any
// requests in the queue. Each request keeps its original timestamp. The ledger may already have
// accepted one of these requests after the backup was taken, in which case it is up to the external
// service to detect the duplicate.
func (q *requestQueue) submitRestoredRequests(ctx context.Context) {
	file := site.RestoredRequestsFile(q.dir)
	if _, err := archive.ReadMessages(file, func(m archive.Message) error {
		return q.intake.Restore(ctx, m.Subject, m.Header, m.Data, m.Time, m.Seq)
	}); err != nil {
		if ctx.Err() == nil {
			q.logger.Error("cannot process the requests restored from the backup", "file", file, "error", err)
		}
		return
	}
	q.intake.ClearRestored()
	if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
		q.logger.Error("cannot remove the file of restored requests; the requests will be processed again at the next "+
			"startup, which is harmless", "file", file, "error", err)
	}
}

// restoredProblems returns a warning if a restored ledger has no backup.
func restoredProblems(d *site.Directory) []monitor.Problem {
	var reason, remedy string
	switch {
	case d.Config.Backup != "":
		return nil
	case d.Config.IsRestored():
		remedy = trust.NewCommands(d).Ledger("confirm-place", "--take-backup")
		reason = "it does not write to the original's; once the original can no longer run, run " + remedy + "; " + home.TakeBackupWarning
	case site.PathExists(site.NeedsBackupFile(d.Home)):
		reason = fmt.Sprintf("its settings name none; set \"backup\" in %s and restart the node, or delete %s to run without one", d.Home.ConfigFile(), site.NeedsBackupFile(d.Home))
	default:
		return nil
	}
	return []monitor.Problem{{Check: "restored", Warning: true, Remedy: remedy, Message: "this copied or restored ledger has no backup, because " + reason}}
}

// logUnfinishedRestore logs the steps that remain after a confirmed restore.
func (n *Node) logUnfinishedRestore() {
	v := n.healthSnapshot()
	if v.Distrusted != "" {
		return
	}
	v.State = n.newestState() // the projection may not have the confirmation yet
	for _, f := range v.BlockedFindings() {
		n.logger.Warn("an operation refuses new effects", "reason", f.Message)
	}
	for _, p := range restoredProblems(n.dir) {
		n.logger.Warn("the ledger is not backed up", "reason", p.Message)
	}
}

// hasTakenBackup reports whether the owner has handed the original's backup over to this restored
// ledger since the directory was opened.
func hasTakenBackup(d *site.Directory) bool {
	r, err := d.Home.Restoration()
	return d.Config.IsRestored() && err == nil && r == nil
}
