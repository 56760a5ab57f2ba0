package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/eventlog"
)

// RecoverCmd restores the damaged store of a node that is stopped or not writing.
//
// If the log has already been restored on
// an external NATS server, the command instead tells the node to trust that log.
type RecoverCmd struct {
	cli.DataDirFlag
	Config       string `placeholder:"DIR" type:"path" help:"Directory that contains the operations, policy, secrets and settings (default: the data directory)."`
	Anchor       string `placeholder:"DIR" type:"path" help:"Directory that contains the anchor (default: the one that the node used last)."`
	Backup       string `placeholder:"DIR" type:"location" xor:"from" help:"Restore from a backup created by \"nats backup stream\"."`
	Export       string `placeholder:"FILE" type:"location" xor:"from" help:"Restore from a file written by \"effectd export\", or from the directory or s3:// URL of a continuous backup."`
	From         string `placeholder:"URL" type:"location" xor:"from" help:"Restore a whole ledger into an empty data directory or a spare, from the directory or s3:// URL of a continuous backup. Without --spare, requires --accept-loss, and the root key in EFFECTD_ROOT_KEY or EFFECTD_ROOT_KEY_FILE."`
	Mirror       string `placeholder:"URL" xor:"from" help:"Restore from a NATS server that has a copy of the log, such as a mirror. Requires --mirror-nkey."`
	Fork         string `enum:",keep,retire" default:"" placeholder:"keep|retire" help:"After another copy of the ledger has taken the backup, keep this copy and record the other's sends as already sent, or retire this copy."`
	MirrorNKey   string `name:"mirror-nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed for the --mirror server."`
	MirrorStream string `placeholder:"NAME" default:"EFFECTS" help:"Stream on the --mirror server that contains the copy (default: ${default})."`
	NATS         string `name:"nats" placeholder:"URL" help:"External NATS server to restore the log to. If you do not specify a source, the command uses the log that is already on this server. Separate several URLs with commas. Requires --nkey or --creds."`
	NKey         string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed that the ledger uses to connect to the --nats server."`
	AcceptLoss   bool   `name:"accept-loss" help:"Recover even if entries are missing or the anchor is lost. No effects are sent until you run \"effectd ledger confirm-place\"."`
	Spare        bool   `help:"With --from, audit and apply the backup's new entries without creating a ledger, so that a later restore into the same directory is fast."`
	cli.NATSFlags
	cli.LedgerContextFlag
	MirrorServer cli.NATSFlags `embed:"" prefix:"mirror-"`

	isBesideNode bool // a node was running, and restarts automatically
}

// Run implements the command.
func (c *RecoverCmd) Run(e *cli.Env) error {
	bars := cli.NewProgress(e.Err)
	defer bars.Close()
	cli.RaiseMemoryLimitForRecovery()
	c.recognizeCopy()
	if c.Spare {
		return c.updateSpare(e, bars)
	}
	if hasSource := c.From != "" || c.hasRecoverySource(); hasSource && c.Fork != "" {
		return clierr.Usage("--fork cannot be used with a source", "effectd recover --help")
	}
	if c.Fork == "retire" {
		return c.retire(e, bars)
	}
	if c.From != "" {
		return c.restore(e, bars)
	}
	c.isBesideNode = cli.IsNodeRunning(c.Data)
	done, err := c.recover(e, bars)
	if bars.Close(); c.isBesideNode {
		awaitRestart(e, c.Data)
	}
	if errors.Is(err, home.ErrNotLedger) && !c.AcceptLoss {
		return clierr.Hint(err, "nothing was changed; "+clierr.SpecifyDirectory+"; if the directory is lost, pass --accept-loss to restore the ledger using its keys, its configuration files and this copy of the log (see \"After a total loss\" in docs/operations/backups.md)")
	}
	if err != nil && !errors.As(err, new(*clierr.UsageError)) {
		return clierr.Hint(err, "%s", c.nextStep(err))
	}
	if err != nil {
		return err
	}
	e.Show(done, func(p *cli.Page) { printRecovered(p, &done, c) })
	noteMissingPayloads(e, done.MissingPayloads)
	return nil
}

// nextStep returns advice on what to do after recovery has failed with err. It suggests only the
// options that are relevant to that error.
func (c *RecoverCmd) nextStep(err error) string {
	const page = `see "The ledger is not trusted" in docs/operations/recovery.md`
	unchanged := "nothing was changed; "
	if errors.Is(err, offline.ErrConflictRecorded) {
		unchanged = "nothing was changed in the log; "
	}
	var damage *eventlog.Distrust
	switch {
	case errors.Is(err, offline.ErrPartlyRestored):
		return "fix the cause, then run the same command again to resume"
	case errors.Is(err, offline.ErrNoRoom):
		return "nothing was replaced; make room, then run the same command again"
	case errors.Is(err, offline.ErrForked):
		return unchanged + "if another copy of the ledger has taken the backup, pass --fork keep or --fork retire instead of a source; " +
			`see "Another copy has taken the backup" in docs/operations/recovery.md`
	case errors.Is(err, offline.ErrAlreadyRestored):
		return unchanged + "start the node by running effectd serve with the same --nats and --nkey flags"
	case errors.Is(err, offline.ErrLeaderRunning):
		return unchanged + "stop every node, and any client that subscribes to effects.node.>, and run this command again; if only this node's anchor is lost, leave " +
			"the others running, and run it without --accept-loss and without a source"
	case errors.Is(err, offline.ErrReplicas):
		return "nothing was changed on the server; use a cluster, or set \"replicas: 1\" in effectd.yaml if one replica is enough"
	case errors.Is(err, offline.ErrOutdatedAnchor):
		return unchanged + "recover the most recent leader first, and then run recover here without --export, --backup " +
			"or --mirror. If no node has a newer anchor, pass --accept-loss; " + page
	case errors.Is(err, offline.ErrIncomplete):
		return unchanged + "if you do not have a newer copy of the log, pass --accept-loss to recover from this copy; " + page
	case c.NATS != "" && !c.hasRecoverySource() && errors.Is(err, eventlog.ErrUntrusted):
		return unchanged + "to restore a copy of the log to this server, add --export, --backup or --mirror; " + page
	case c.Backup != "" && errors.As(err, &damage) && damage.Seq > 1:
		return unchanged + "if the backup is damaged, export --backup copies the entries before the damage, for recover --export; " + page
	}
	return unchanged + page
}

func (c *RecoverCmd) hasRecoverySource() bool {
	return c.Backup != "" || c.Export != "" || c.Mirror != ""
}

func (c *RecoverCmd) recover(e *cli.Env, bars *cli.Progress) (r offline.Recovered, err error) {
	// Fall back to `--tls-ca`, which was used for the mirror before `--mirror-tls-ca` existed.
	if c.Mirror != "" && c.MirrorServer.TLSCA == "" {
		c.MirrorServer.TLSCA, c.TLSCA = c.TLSCA, ""
	}
	if c.NATS == "" {
		c.TLSCA = ""
	}
	if err := c.Check(c.NATS); err != nil {
		return r, err
	}
	if (c.Mirror == "") != (c.MirrorNKey+c.MirrorServer.Creds == "") || (c.NATS == "") != (c.NKey+c.Creds == "") {
		return r, clierr.Usage("--mirror must be used together with --mirror-nkey or --mirror-creds, and "+
			"--nats must be used together with --nkey or --creds", "effectd recover --help")
	}
	if !c.hasRecoverySource() && c.NATS == "" && !c.AcceptLoss && c.Fork == "" {
		return r, clierr.Usage("specify a source to recover from: --backup, --export, --mirror or --nats", "effectd recover --help")
	}
	log := slog.New(slog.NewTextHandler(e.Err, &slog.HandlerOptions{Level: slog.LevelError}))
	opts := embedded.Options{Data: c.Data, Config: c.Config, Anchor: c.Anchor, NATSURL: c.NATS, NKeyFile: c.NKey, NATS: c.Settings(), Logger: log, Progress: showProgress(e, bars),
		Notice: showNotice(e)}
	if opts.RootKeys, err = home.ReadRootKeys(e.Getenv); err != nil {
		return r, err
	}
	if opts.Backup, err = e.BackupFromEnvironment(); err != nil {
		return r, err
	}
	if c.Fork == "keep" {
		return offline.KeepFork(e.Ctx, opts)
	}
	if c.NATS != "" && !c.hasRecoverySource() {
		return offline.Adopt(e.Ctx, opts, c.AcceptLoss)
	}
	if !c.hasRecoverySource() {
		return offline.Recover(e.Ctx, offline.RecoverOptions{Options: opts, From: "damaged store", AcceptLoss: true,
			Entries: func(context.Context, func(events.Stored) error) error { return nil }})
	}
	if isBackupLocation(c.Export) {
		return offline.RecoverFromBackup(e.Ctx, offline.RecoverOptions{Options: opts, AcceptLoss: c.AcceptLoss}, c.Export)
	}
	copied, from, err := c.openSource(e)
	if err != nil {
		return r, err
	}
	defer copied.Close()
	exportDir := ""
	if c.Export != "" {
		exportDir = filepath.Dir(c.Export)
	}
	return offline.Recover(e.Ctx, offline.RecoverOptions{Options: opts, From: from, AcceptLoss: c.AcceptLoss, Beside: exportDir, Entries: func(ctx context.Context, use func(events.Stored) error) error {
		err := copied.EachAgain(ctx, 1, func(done, total uint64) { opts.Progress("recover", done, total) }, use)
		if archive.IsTorn(err) && isBackupLog(c.Export) {
			return nil // the node was killed while it appended this line, which is not part of the backup
		}
		return err
	}})
}

// isBackupLog reports whether a path names the log in the directory of a continuous backup.
func isBackupLog(path string) bool {
	_, err := os.Stat(filepath.Join(filepath.Dir(path), "requests.jsonl"))
	return err == nil && filepath.Base(path) == "log.jsonl"
}

// openSource opens the source to recover from. It returns the source's log entries and a string
// that identifies the kind of source (a backup, an export or a mirror).
func (c *RecoverCmd) openSource(e *cli.Env) (*logsource.Entries, string, error) {
	if c.Mirror != "" {
		who, err := (&cli.Target{NATS: c.Mirror, NKey: c.MirrorNKey, Server: c.MirrorServer}).Identity(events.RoleAuditor)
		if err != nil {
			return nil, "", err
		}
		who.Archive = connect.ArchiveDir(c.Data, c.Config)
		log, closeLog, err := who.OpenLog(e.Ctx, c.MirrorStream)
		return logsource.FromLog(log, closeLog), "nats", err
	}
	from := "backup"
	if c.Export != "" {
		from = "export"
	}
	copied, err := (&cli.LogSourceFlags{Backup: c.Backup, Export: c.Export, ArchiveDir: connect.ArchiveDir(c.Data, c.Config)}).Open(e)
	if c.Backup != "" && errors.Is(err, os.ErrNotExist) && logsource.KindOf(c.Backup) == logsource.Unrecognized {
		err = fmt.Errorf("there is no backup in %s; check the path, or mount the directory", c.Backup)
	}
	return copied, from, err
}

// formatNodeFlags returns the flags with which another command finds the same files and servers.
func (c *RecoverCmd) formatNodeFlags(data string) string {
	flags := " --data " + hint.Quote(data)
	if c.Config != "" {
		flags += " --config " + hint.Quote(c.Config)
	}
	if c.Anchor != "" {
		flags += " --anchor " + hint.Quote(c.Anchor)
	}
	return flags + c.FormatFlags(c.NATS, c.NKey)
}

func printRecovered(p *cli.Page, r *offline.Recovered, by *RecoverCmd) {
	p.Field("ledger", r.LedgerID)
	p.Field("last good", r.LastGood.String())
	printMissingPayloads(p, r.MissingPayloads)
	p.Field("new store", string(r.Store))
	if by.Fork != "" {
		p.Field("previous store", r.Damaged)
	} else {
		p.Field("damaged store", r.Damaged)
	}
	if r.AlreadySent > 0 {
		p.Line("Recorded " + words.Count(r.AlreadySent, "send", "sends") + " of the other copy as already sent. Its history stays in the backup as an older generation.")
	}
	if by.Fork != "" {
		p.Line("The other copy must not run again. It may have sent more after its last backup.")
	}
	if r.MissingKey != "" {
		p.Line(describeMissingKey(r.MissingKey))
	}
	if r.Own > 0 && by.Fork == "" {
		p.Line(fmt.Sprintf("Recovered the last %s from the damaged store, because no other source had the end of the log.", words.Count(int64(r.Own), "entry", "entries")))
	}
	if len(r.Fresh) > 0 {
		p.Line("These streams were lost and have been recreated as empty streams: " + strings.Join(r.Fresh, ", ") + ". Resubmit any requests that were queued in them.")
	}
	if r.DeniedRequests > 0 {
		p.Line("Denied " + words.Count(r.DeniedRequests, "queued request", "queued requests") + " that may already have been decided, because the copy of the " +
			"queue may be older than the log (see effectd denials). If an action is still needed, publish its request again with the same run and step.")
	}
	next := "effectd serve" + by.formatNodeFlags(r.Data)
	if r.Unread != "" {
		p.Line("The log has not been compared with every mark, so the node will wait: " + r.Unread)
	}
	if r.Awaits != "" {
		p.Line("No node will write until the log has been compared with the anchors of these nodes: " + r.Awaits + ". On each of them, run: effectd recover" + by.FormatFlags(by.NATS, by.NKey))
		p.Line("If one of them is permanently lost, run this instead: effectd recover" + by.formatNodeFlags(r.Data) + " --accept-loss")
		return
	}
	confirm := "effectd ledger confirm-place --data " + hint.Quote(r.Data)
	switch {
	case !r.Unconfirmed || !r.BackupWithheld:
	case isCopiedDirectory(r.Data):
		p.Line("This directory is a copy, so it leaves the backup and the archive to the original.")
	default:
		p.Line(takeBackupWarning)
		confirm += " --take-backup"
	}
	if r.Unconfirmed && r.NeedsRaisedLimit {
		p.Line(raisedLimitNote)
		confirm += " --rules files"
	}
	if by.isBesideNode {
		p.Line("The node restarts automatically; see effectd ledger status --data " + hint.Quote(r.Data))
		if r.Unconfirmed {
			p.Line("The log may be missing effects that were already sent. Review the ledger, then enable writes: " + confirm)
		}
		return
	}
	if r.Unconfirmed && by.NATS != "" {
		p.Line("The log may be missing effects that were already sent. First, start a node (it will be read-only): " + next)
		p.Line("Review the ledger, then enable writes: " + confirm)
		return
	}
	if r.Unconfirmed {
		p.Line("The log may be missing effects that were already sent. Review the ledger, then enable writes: " + confirm)
		p.Line("Then start the node: " + next)
		return
	}
	if r.Unread != "" {
		p.Line("Then start the node, which makes the comparison: " + next)
		return
	}
	if r.MissingKey != "" {
		return
	}
	p.Line("The ledger is complete. Start the node: " + next)
}

const raisedLimitNote = "The log has room for new effects only with the log_bytes in effectd.yaml. --rules files loads that, and " +
	"any other change that confirm-place --show lists."

func isCopiedDirectory(data string) bool {
	h, err := home.Open(data, "")
	if err != nil {
		return false
	}
	r, _ := h.Restoration() // the recovery has just read it
	return r != nil && r.Copied
}

func describeMissingKey(file string) string {
	return "The payload key is missing, so protected payloads and kept responses are unavailable. Restore " + file +
		", or set EFFECTD_ROOT_KEY if the backup has a keyring. Then run effectd recover with --export and the backup."
}

func printMissingPayloads(p *cli.Page, effects []events.EffectID) {
	if len(effects) > 0 {
		p.Field("missing payloads", words.Number(int64(len(effects))))
	}
}

func noteMissingPayloads(e *cli.Env, effects []events.EffectID) {
	const maxNamed = 10
	if len(effects) == 0 {
		return
	}
	named := display.Join(effects[:min(len(effects), maxNamed)])
	if len(effects) > maxNamed {
		named += ", and others"
	}
	e.Note("warning: the backup lacks %s that the ledger still kept at its last entry, and may have erased since. These effects "+
		"cannot be retried without a new request, and their results cannot be read: %s",
		words.Count(len(effects), "protected payload", "protected payloads"), named)
}
