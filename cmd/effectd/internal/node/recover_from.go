package node

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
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
	e.Show(r, func(p *cli.Page) { c.printRestored(p, &r) })
	noteMissingPayloads(e, r.MissingPayloads)
	return nil
}

// readersNote is the step for the readers of the log after a loss.
const readersNote = "Tell the log's readers: they may hold events that the log has lost, and those numbers are reused. " +
	"Recreate any mirror of the feed, and move watch's cursor file away. A rebuilt feed's timestamps are new."

const takeBackupWarning = "Warning: " + home.TakeBackupWarning + ". Leave that flag out in a drill."

func (c *RecoverCmd) printRestored(p *cli.Page, r *offline.Restored) {
	p.Field("ledger", r.LedgerID)
	p.Field("last good", r.LastGood.String())
	printMissingPayloads(p, r.MissingPayloads)
	if r.Damage != "" {
		p.Line("Warning: " + r.Damage + ". Everything else was restored.")
	}
	data := " --data " + hint.Quote(r.Data)
	if c.NATS != "" && c.Creds == "" {
		c.NKey = r.NKeyFile
	}
	confirm := "effectd ledger confirm-place" + data + c.FormatFlags(c.NATS, c.NKey)
	p.Line("The ledger was restored. It may be missing effects that were sent after the last backup.")
	p.Line("If this is a drill, skip the steps below, and review the ledger: " + confirm + " --show")
	p.Line("To replace the original, make sure that it cannot start again. The remaining steps are:")
	number := 0
	step := func(text string) { number++; p.Line(strconv.Itoa(number) + ". " + text) }
	if len(r.Secrets) > 0 {
		step("Put these secrets in " + filepath.Join(cmp.Or(c.Config, r.Data), "secrets") + " or in the node's environment: " + strings.Join(r.Secrets, ", "))
	}
	if r.MissingKey != "" {
		step(describeMissingKey(r.MissingKey))
	}
	if len(r.Files) > 0 {
		step("Restore these files, or remove them from effectd.yaml: " + strings.Join(r.Files, ", "))
	}
	if len(r.Directories) > 0 {
		step("Mount or create these directories, to which file operations write: " + strings.Join(r.Directories, ", "))
	}
	if r.Settings != "" {
		step("Restore your settings in " + r.Settings + ". The backup did not have that file, so it names only the backup and any archive.")
	}
	if r.Archive != "" {
		step("Mount the archive at " + r.Archive + ". The backup had all of its entries, so if it is lost, run: effectd ledger forget-mark archive" + data)
	}
	rotate := func(user events.Actor) string {
		tenant, name, _ := strings.Cut(string(user), "/")
		if events.Tenant(tenant) != home.DefaultTenant {
			name += " --tenant " + tenant
		}
		return "effectd user rotate " + name + data
	}
	keyless := slices.DeleteFunc([][]events.Actor{r.Operators, r.Producers, r.Approvers, r.Auditors}, func(users []events.Actor) bool { return len(users) == 0 })
	if len(keyless) > 0 {
		step("Users' keys still work, but are not in the backup. Copy those that you use on this machine to " + filepath.Join(r.Data, "keys") +
			". If a key is lost, replace it; a producer's repeated requests are still recognized. For example:")
	}
	for _, users := range keyless {
		p.Line("   " + rotate(users[0]))
	}
	if len(keyless) > 0 && c.NATS != "" {
		step("If you replaced a key, reload the NATS servers. Add the flags that you used before, such as --store, to: effectd nats-config" + data)
	}
	if r.NeedsRaisedLimit {
		step(raisedLimitNote)
		confirm += " --rules files"
	}
	step("Review the ledger, and enable writes: " + confirm + " --take-backup")
	step("confirm-place lists the operations that refuse new effects. For each one, repeat confirm-place with --allow NAME --already-sent FILE. " + aggregate.SentKeysFile + ".")
	step("Start the node, with the root key in its environment: effectd serve" + c.formatNodeFlags(r.Data))
	step("Resolve the unknown effects before the producers resume: effectd reconcile" + data + " --all")
	step(readersNote + " On this machine, run watch with" + data)
	p.Line(takeBackupWarning)
}
