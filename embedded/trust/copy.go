package trust

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
)

// mayHaveOriginal reports whether a directory has left its recorded place, where an original may
// still run. That is ruled out if it was moved or renamed, or has replaced the original at its path.
func mayHaveOriginal(h *home.Home, recorded, current home.Place) bool {
	moved, _ := h.Moved() // an unreadable record proves no move
	switch {
	case moved != nil, recorded.DescribeMove(current) == "":
		return false
	case recorded.Machine != current.Machine, recorded.Host != current.Host, recorded.Name != current.Name:
		return true
	case recorded.Path == current.Path:
		return false
	}
	hasSameFiles := recorded.Born != 0 && recorded.Born == current.Born
	return !hasSameFiles || site.PathExists(recorded.Path)
}

// isCopy reports whether a directory was copied from an original that may still run.
func isCopy(d *site.Directory) bool {
	if r, _ := d.Home.Restoration(); r != nil { // loading the settings reports an error
		return r.Copied
	}
	recorded, current, _, err := d.Home.Place(d.Config)
	return err == nil && mayHaveOriginal(d.Home, recorded, current)
}

// PlanCopy returns the restored.json that keeps a copied directory from writing to its original's
// backup and archive (invariant T4). It returns nil if the directory needs no new one.
func PlanCopy(h *home.Home, c home.Config) (*home.Restoration, error) {
	recorded, current, _, err := h.Place(c)
	if err != nil || !mayHaveOriginal(h, recorded, current) {
		return nil, err
	}
	earlier, err := h.Restoration()
	if err != nil {
		return nil, err
	}
	r := &home.Restoration{V: events.Format, LedgerID: h.LedgerID(), Backups: listOriginalBackups(h, c), Copied: true, Finished: true, Confirmed: true}
	sharesArchive := earlier == nil && isOutside(h, c.Archive.Dir)
	if len(r.Backups) == 0 && !sharesArchive {
		return nil, nil
	}
	if earlier != nil {
		r.Backups = append(r.Backups, earlier.Backups...)
	}
	return r, nil
}

// listOriginalBackups returns the backup that the directory has used, and the configured one unless
// that is new and empty. A location with entries may be another name of the original's.
func listOriginalBackups(h *home.Home, c home.Config) (all []string) {
	memory, _ := marks.LoadMemory(h.Dir()) // the node reports a damaged file
	if isOutside(h, memory.Backup) {
		all = append(all, home.AbsoluteLocation(memory.Backup))
	}
	if !isOutside(h, c.Backup) || c.Backup == memory.Backup {
		return all
	}
	end, err := ReadBackupMark(context.Background(), c.Backup, h.LedgerID())
	if isOwn := memory.Backup != "" && err == nil && end.Seq == 0; isOwn {
		return all
	}
	return append(all, home.AbsoluteLocation(c.Backup))
}

// isOutside reports whether a location is set, and was not copied with the data directory.
func isOutside(h *home.Home, location string) bool {
	if location == "" || objectstore.IsURL(location) {
		return location != ""
	}
	below, err := filepath.Rel(resolveLinks(h.Dir()), resolveLinks(location))
	return err != nil || !filepath.IsLocal(below)
}

func resolveLinks(path string) string {
	path = home.AbsoluteLocation(path)
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	return path
}

// RecordLoss makes a directory wait for the confirmation of a gap. That replaces its recorded place,
// so the plan for a copy is saved first.
func RecordLoss(d *site.Directory, since events.Instant) error {
	r, err := PlanCopy(d.Home, d.Config)
	if r != nil {
		err = d.Home.SetRestoration(*r)
	}
	if err != nil {
		return err
	}
	return d.Home.Lose(d.Config, since)
}

// isCopyBeforeGap reports whether a copy has yet to log its gap. Until then its history is the
// original's, whose backup and archive are therefore still marks.
func isCopyBeforeGap(h *home.Home) bool {
	r, _ := h.Restoration() // loading the settings reports an error
	return r != nil && r.Copied && r.Entry.Seq == 0
}

// hasLeftToOriginal reports whether a backup that the directory has used now follows another history.
func hasLeftToOriginal(h *home.Home, backup string) bool {
	r, _ := h.Restoration()
	return r != nil && r.Copied && r.Entry.Seq > 0 && slices.Contains(r.Backups, home.AbsoluteLocation(backup))
}
