package offline

import (
	"context"
	"encoding/json/v2"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/natsconn"
)

// A StartPlan describes how to start the node of a restored directory.
type StartPlan struct {
	// Launch is the lost node's, with the restore's own directories if it was given any. Its paths are
	// absolute. Without IsRecorded, the backup did not describe the lost node.
	Launch     home.Launch
	IsRecorded bool
	// RootKeyFile is the file from which the restore read the root key, if any.
	RootKeyFile                string
	HasRootKey, HasPreviousKey bool
	// Backup is the location from which the ledger was restored.
	Backup string
	// These fields name the external server to which the log was restored, if any.
	NATSURL, NKeyFile string
	NATS              natsconn.Settings
	// Secrets names the secrets that the operations need.
	Secrets []string
}

// MissingSecrets returns the secrets that are neither in a directory nor in this process's environment.
func (p *StartPlan) MissingSecrets(dir string) (missing []string) {
	for _, name := range p.Secrets {
		if _, err := home.Secret(dir, name); err != nil {
			missing = append(missing, name)
		}
	}
	return missing
}

// planStart combines the options of a restore with the lost node's launch, which may be nil.
func planStart(opts site.Options, h *home.Home, location string, lost *home.Launch) StartPlan {
	keys, own := opts.RootKeys, site.LaunchOf(opts, h)
	p := StartPlan{HasRootKey: keys.Current != "", HasPreviousKey: keys.Previous != "", Backup: home.AbsoluteLocation(location),
		NATSURL: opts.NATSURL, NKeyFile: opts.NKeyFile, NATS: opts.NATS}
	if keys.File != "" {
		p.RootKeyFile = home.AbsoluteLocation(keys.File)
	}
	switch {
	case opts.Private.IsUnattended: // the restoring process is the node
		p.Launch, p.IsRecorded = own, true
	case lost != nil:
		p.Launch, p.IsRecorded = *lost, true
	}
	if own.Config != "" {
		p.Launch.Config = own.Config
	}
	if p.Launch.Config != "" && !filepath.IsAbs(p.Launch.Config) {
		p.Launch.Config = filepath.Join(home.AbsoluteLocation(h.Dir()), p.Launch.Config)
	}
	if opts.Anchor != "" {
		p.Launch.Anchor = home.AbsoluteLocation(opts.Anchor)
	}
	return p
}

// A restoreReport is the content of [home.Home.RestoreReportFile].
type restoreReport struct {
	Result     Restored
	Plan       StartPlan
	Resumption Resumption
	// BackupEnd identifies the backup's last entry at the start of the restore.
	BackupEnd events.Digest
	// KeepsSpare is set if the directory's spare is evidence against the backup.
	KeepsSpare bool
}

func (r *restoreReport) write(h *home.Home) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Write(h.RestoreReportFile(), append(text, '\n'), 0o600)
}

// readRestoreReport returns nil if the file is missing or unusable, because no decision depends on it.
func readRestoreReport(h *home.Home) *restoreReport {
	r := &restoreReport{}
	if text, err := os.ReadFile(h.RestoreReportFile()); err != nil || json.Unmarshal(text, r) != nil {
		return nil
	}
	return r
}

// ReadStartPlan returns the plan of a restore whose confirmation is not in the log yet, or nil.
func ReadStartPlan(h *home.Home) *StartPlan {
	if r := readRestoreReport(h); r != nil {
		return &r.Plan
	}
	return nil
}

// FindRestored returns the result of a finished restore into opts.Data that is still unconfirmed, and
// does the cleanup that a killed process has left undone. It returns nil if there is none, or if
// [Restore] would now give another ledger: a directory from a drill must not pass for a restore of a
// backup that has grown since.
func FindRestored(ctx context.Context, opts site.Options, location string) *Restored {
	h, err := home.Open(opts.Data, opts.Config)
	if err != nil {
		return nil
	}
	restoration, _ := h.Restoration() // the caller reports an error
	report := readRestoreReport(h)
	if restoration == nil || report == nil || !restoration.Finished || restoration.Confirmed || restoration.Server != opts.NATSURL {
		return nil
	}
	if _, end, err := openExistingBackup(ctx, location); err != nil || end.SHA256 != report.BackupEnd {
		return nil
	}
	given := planStart(opts, h, location, &report.Plan.Launch)
	if given.Launch != report.Plan.Launch || report.Result.Data != h.Dir() {
		return nil
	}
	if !report.KeepsSpare {
		_ = os.RemoveAll(home.SpareDir(h.Dir())) // nothing reads the spare of a directory that has a ledger
	}
	r := report.Result
	r.Plan, r.Resumption = report.Plan, report.Resumption
	return &r
}
