package embedded

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events/archive"
)

// indexRestoredRequests makes `effect.get` report the restored requests as queued.
func (q *requestQueue) indexRestoredRequests() {
	_, _ = archive.ReadMessages(site.RestoredRequestsFile(q.dir), func(m archive.Message) error { q.intake.AddRestored(m); return nil })
}

// run processes requests until ctx is canceled. A producer's requests that were restored from a backup
// come before its queued ones, and keep their original times.
func (q *requestQueue) run(ctx context.Context) {
	file := site.RestoredRequestsFile(q.dir)
	var mu sync.Mutex
	var left []archive.Message
	_, damage := archive.ReadMessages(file, func(m archive.Message) error { left = append(left, m); return nil })
	if damage != nil {
		q.logger.Error("cannot process the requests restored from the backup", "file", file, "error", damage)
	}
	const check = "queue_restored"
	defer q.problems.Clear(check)
	if len(left) > 0 {
		q.problems.Raise(monitor.Problem{Check: check, Warning: true, After: aggregate.AttentionGrace, Message: "requests that were restored from " +
			"the backup are not decided yet, and their producers' later requests wait for them; keep " + file + ", because no other node " +
			"or new backup has them; this node's log output has the reason if one of them has to wait"})
	}
	// A producer's requests leave the file before its later ones are decided, so no restart repeats them out of order.
	q.intake.RunWithRestored(ctx, slices.Clone(left), func(subject string) {
		mu.Lock()
		defer mu.Unlock()
		left = slices.DeleteFunc(left, func(m archive.Message) bool { return m.Subject == subject })
		if len(left) == 0 {
			q.problems.Clear(check)
		}
		var err error
		switch {
		case damage != nil: // the file has the only copy of the other requests
		case len(left) == 0:
			err = os.RemoveAll(file)
		default:
			err = archive.ReplaceMessages(file, left)
		}
		if err != nil {
			q.logger.Error("cannot update the file of restored requests, so the next start will process them again", "file", file, "error", err)
		}
	})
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
