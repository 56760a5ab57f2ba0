package node

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/objectstore"
)

// isBackupLocation reports whether a path names a continuous backup instead of an export file.
func isBackupLocation(path string) bool {
	info, err := os.Stat(path)
	return objectstore.IsURL(path) || err == nil && info.IsDir()
}

// recognizeCopy selects the kind of recovery by the content of the copy. Only a continuous backup has
// the keys and settings that --from restores.
func (c *RecoverCmd) recognizeCopy() {
	if isBackupLog(c.From) {
		c.From = filepath.Dir(c.From)
	}
	if c.From != "" {
		cli.SortCopyFlags(&c.Export, &c.Backup, &c.From)
		return
	}
	cli.SortCopyFlags(&c.Export, &c.Backup, &c.Export)
	backup := c.Export
	if isBackupLog(backup) {
		backup = filepath.Dir(backup)
	}
	if c.AcceptLoss && isBackupLocation(backup) && c.needsWholeRestore() {
		c.From, c.Export = backup, ""
	}
}

// needsWholeRestore reports whether the data directory has an unfinished restore, or has neither a
// ledger nor the files from which the other sources recreate one.
func (c *RecoverCmd) needsWholeRestore() bool {
	h, err := home.Inspect(c.Data, c.Config)
	if err != nil || home.CheckRestorable(c.Data, false) != nil {
		return false
	}
	if unfinished, _ := h.Restoration(); unfinished != nil {
		return true
	}
	return slices.ContainsFunc([]string{h.KeysDir(), h.UsersFile(), h.PolicyFile()}, func(path string) bool {
		_, err := os.Stat(path)
		return errors.Is(err, os.ErrNotExist)
	})
}

// restore implements --from.
func (c *RecoverCmd) restore(e *cli.Env, bars *cli.Progress) error {
	if err := c.Check(c.NATS); err != nil {
		return err
	}
	if c.NATS == "" && c.NKey+c.Creds != "" {
		return clierr.Usage("--nkey and --creds must be used together with --nats", "effectd recover --help")
	}
	if err := home.CheckRestorable(c.Data, c.NATS != ""); errors.Is(err, home.ErrExists) {
		if r := offline.FindRestored(e.Ctx, embedded.Options{Data: c.Data, Config: c.Config, Anchor: c.Anchor, NATSURL: c.NATS}, c.From); r != nil {
			e.Note("note: this backup has already been restored to %s", c.Data)
			return showRestored(e, r)
		}
		return clierr.Hint(err, "nothing was changed; specify an empty directory with --data, or recover that ledger from the backup with --export instead of --from")
	}
	if !c.AcceptLoss {
		return clierr.Usage("--from requires --accept-loss, because the ledger may have sent effects after its last backup", "add --accept-loss")
	}
	rootKeys, err := home.ReadRootKeys(e.Getenv)
	if err != nil {
		return err
	}
	log := slog.New(slog.NewTextHandler(e.Err, &slog.HandlerOptions{Level: slog.LevelError}))
	r, err := offline.Restore(e.Ctx, embedded.Options{Data: c.Data, Config: c.Config, Anchor: c.Anchor, NATSURL: c.NATS, NKeyFile: c.NKey, NATS: c.Settings(),
		RootKeys: rootKeys, Logger: log, Progress: showProgress(e, bars), Notice: showNotice(e)}, c.From)
	bars.Close()
	switch {
	case errors.Is(err, site.ErrServer):
		return clierr.Hint(err, "start the servers with the output of effectd nats-config --data %s, then run the same command again\n    %s",
			hint.Quote(c.Data), calloutHint)
	case errors.Is(err, offline.ErrReplicas):
		return clierr.Hint(err, "use a cluster, or set \"replicas: 1\" in the restored effectd.yaml if one replica is enough; then run the same command again")
	case errors.Is(err, offline.ErrNoRoom):
		return clierr.Hint(err, "make room, then run the same command again")
	case errors.Is(err, offline.ErrRestoreUnfinished):
		return clierr.Hint(err, "fix the cause, then run the same command again")
	case err != nil:
		return err
	}
	return showRestored(e, &r)
}

func showRestored(e *cli.Env, r *offline.Restored) error {
	h, err := home.Open(r.Data, "")
	if err == nil {
		h, err = home.Open(r.Data, h.LoadedConfigDir())
	}
	if err != nil {
		return err
	}
	e.Show(r, func(p *cli.Page) { printRestored(p, r, h) })
	noteMissingPayloads(e, r.MissingPayloads)
	return nil
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

const takeBackupWarning = "Warning: " + home.TakeBackupWarning + ". Leave that flag out in a drill."

func printRestored(p *cli.Page, r *offline.Restored, h *home.Home) {
	p.Field("ledger", r.LedgerID)
	p.Field("last good", r.LastGood.String())
	printMissingPayloads(p, r.MissingPayloads)
	if r.Damage != "" {
		p.Line("Warning: " + r.Damage + ". Everything else was restored.")
	}
	plan := &r.Plan
	steps := &restoreSteps{Resumption: r.Resumption, page: p, home: h, plan: plan, config: plan.Launch.Config}
	confirm := "effectd ledger confirm-place" + steps.dataFlag() + connect.FormatServerFlags(plan.NATSURL, plan.NKeyFile, plan.NATS)
	p.Line("The ledger was restored. It may be missing effects after " + display.Time(steps.Since) + ".")
	if plan.Launch.External && plan.NATSURL == "" {
		p.Line("The lost node used external NATS servers. To restore the log to such servers, repeat this command with --nats before you confirm.")
	}
	p.Line("If this is a drill, skip the steps below, and review the ledger: " + confirm + " --show")
	p.Line("To replace the original, make sure that it cannot start again, and stop the producers. The remaining steps are:")
	steps.addSecrets()
	if r.MissingKey != "" {
		steps.add(describeMissingKey(r.MissingKey))
	}
	if len(r.Files) > 0 {
		steps.add("Restore these files, or remove them from effectd.yaml: " + strings.Join(r.Files, ", "))
	}
	if len(r.Directories) > 0 {
		steps.add("Mount or create these directories, to which file operations write: " + strings.Join(r.Directories, ", "))
	}
	if r.Settings != "" {
		steps.add("Restore your settings in " + r.Settings + ". The backup did not have that file, so it names only the backup and any archive.")
	}
	if r.Backup != "" {
		steps.add("The node writes its backup to " + r.Backup + ". Mount the backup there, or name another location in its settings.")
	}
	if r.Archive != "" {
		steps.add("Mount the archive at " + r.Archive + ". The backup had all of its entries, so if it is lost, run: effectd ledger forget-mark archive" + steps.dataFlag())
	}
	flags := " --take-backup"
	config, anchor := offline.PendingPaths(h, plan.Launch.Config, plan.Launch.Anchor)
	if config != "" {
		flags += " --config " + hint.Quote(config)
	}
	if anchor != "" {
		flags += " --anchor " + hint.Quote(anchor)
	}
	if r.NeedsRaisedLimit {
		steps.add(raisedLimitNote)
		flags += " --rules files"
	}
	if len(steps.Blocked) == 0 {
		steps.add("Confirm the loss:", confirm+flags)
	} else {
		steps.add("Confirm the loss, and record what was already sent. "+sentKeysNote, allowCommands(confirm, flags, steps.Blocked)...)
	}
	steps.addResumption(false)
	p.Line(takeBackupWarning)
}
