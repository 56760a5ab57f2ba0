package auditor

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// CodeUnreadable is the audit code that is reported when an entry is missing or fails the log's
// integrity checks.
const CodeUnreadable audit.Code = "ledger_untrusted"

// VerifyCmd audits an entire log. It can read the log from a running node, a NATS server, a backup
// or an export. It can also read a data directory that no process has locked, including one whose
// node was killed.
type VerifyCmd struct {
	cli.LogSourceFlags
	signatureCheckFlags
	From     string `placeholder:"URL" type:"location" xor:"taken" help:"Verify the continuous backup in a directory or at s3://BUCKET/PREFIX instead of a ledger."`
	Archive  string `placeholder:"DIR" type:"existinglocation" xor:"taken" help:"Verify the segments in an archive directory or at an s3:// URL instead of a ledger. Only --key is needed."`
	Anchor   string `placeholder:"DIR" type:"path" help:"Directory that contains the anchor file, which is used to detect a truncated log (default: inside the data directory)."`
	Verified string `placeholder:"DIR" type:"path" help:"Save progress in this directory, so that the next run audits only new entries. With --from, it also rehashes part of the others."`
	FromHead string `placeholder:"FILE|latest" help:"Like --head, but check only the entries added since you last verified this ledger. Progress is saved in the --verified directory (default: your cache directory)."`

	backup *offline.BackupReport // set once the backup that --from names has been checked
	// verdict is set once a data directory has been judged, and verdictErr if that has failed.
	verdict    *verdictReport
	verdictErr error
}

type verdictReport struct {
	Trusted bool `json:"trusted"`
	trust.Verdict
}

// Run implements the command.
func (c *VerifyCmd) Run(e *cli.Env) error {
	if file := c.passportFile(); file != "" {
		if c.FromHead != "" || c.Verified != "" {
			return clierr.Usage("--from-head and --verified apply only to a log, not to a receipt or passport", "omit these flags; only --key is needed")
		}
		return c.checkPassport(e, file)
	}
	cli.SortCopyFlags(&c.Export, &c.Backup, &c.From)
	report, err := c.audit(e)
	// If an archive file has been altered, or is missing from the --archive directory, report a
	// verification failure instead of reporting that the ledger is unavailable.
	isMissing := c.Archive != "" && errors.Is(err, eventlog.ErrArchive) && !errors.Is(err, objectstore.ErrUnavailable)
	if isMissing || errors.Is(err, archive.ErrAltered) {
		return errors.New(err.Error())
	}
	var distrust *eventlog.Distrust
	if err != nil && !errors.As(err, &distrust) {
		return c.explainForgottenArchive(err)
	}
	if distrust != nil && report.First == nil {
		code := CodeUnreadable
		if distrust.Newer {
			code = audit.UnknownVersion
		}
		report.First = &audit.Finding{Code: code, Position: events.Position{Seq: distrust.Seq}, Message: distrust.Reason, Newer: distrust.Newer}
	}
	e.Show(struct {
		audit.Report
		Backup *offline.BackupReport `json:"backup,omitzero"`
		*verdictReport
	}{report, c.backup, c.verdict}, func(p *cli.Page) {
		PrintReport(p, &report)
		printBackupReport(p, c.backup)
		if c.verdict != nil && !c.verdict.Trusted {
			p.Line("")
			p.Line("A node in this directory does not write or send:")
			view.PrintVerdict(p, c.verdict.Verdict)
		}
	})
	if c.Key != "" && c.Head == "" && c.Archive == "" {
		e.Note("warning: --key was not used, so nothing shows that this log is that ledger's; add --head with a signed head")
	}
	if c.backup != nil && len(c.backup.MissingPayloads) > 0 {
		e.Note("%s", offline.DescribeMissingPayloads(c.backup.MissingPayloads))
	}
	if c.verdictErr != nil {
		_, _ = fmt.Fprintf(e.Err, "warning: a node may not be able to start in this directory: %s\n", cli.Sanitize(c.verdictErr.Error()))
	}
	if report.First != nil && report.Before > 0 {
		_, _ = fmt.Fprintf(e.Err, "The log was compared with the state saved in %s by an earlier run, so the counts above include "+
			"that run. To check an older export or a different ledger from scratch, use --head FILE without --verified.\n", c.Verified)
	}
	switch {
	case distrust != nil:
		return cli.ExitUnreachable
	case report.First != nil:
		return cli.ExitRefused
	}
	return nil
}

// audit verifies the source's entries. For a data directory, it also checks the log against the
// anchor.
func (c *VerifyCmd) audit(e *cli.Env) (_ audit.Report, err error) {
	cli.RaiseMemoryLimitForReplay()
	headFlag := "--head"
	if c.FromHead != "" {
		if c.Head != "" {
			return audit.New().Report(), clierr.Usage("--from-head and --head cannot be used together", "use only one of them")
		}
		c.Head, headFlag = c.FromHead, "--from-head"
	}
	var o verify.Options
	if c.Head != "" {
		if o.Head, err = c.LoadSignedHead(e, headFlag, c.Head, c.Key, c.Anchor); err != nil {
			return audit.New().Report(), err
		}
	}
	entries, err := c.openEntries(e)
	if errors.Is(err, eventlog.ErrUntrusted) {
		c.judge(e, nil, err)
	}
	if err != nil {
		return audit.New().Report(), err
	}
	defer entries.Close()
	if c.FromHead != "" && c.Verified == "" {
		c.Verified = ensureResumeCacheDir(e, o.Head.LedgerID)
	}
	if c.Verified != "" {
		if o.Resume, err = verify.OpenResumeDir(c.Verified, describeCurrentBuild()); err != nil {
			return audit.New().Report(), err
		}
		defer o.Resume.Close()
	}
	bars := cli.NewProgress(e.Err)
	defer bars.Close()
	if entries.Log != nil && c.NATS == "" {
		o.Anchor = &embedded.Options{Data: c.Data, Anchor: c.Anchor}
	}
	if c.From != "" {
		rootKeys, err := home.ReadRootKeys(e.Getenv)
		if err != nil {
			return audit.New().Report(), err
		}
		o.OpenAt = func(seq uint64) (*archive.Reader, error) { return offline.OpenBackupLog(e.Ctx, c.From, seq) }
		o.CheckEnd = func(end *aggregate.State) error {
			r, err := offline.CheckBackup(e.Ctx, c.From, rootKeys, end)
			c.backup = &r
			return err
		}
		o.Rehash = func(progress *offline.Rehash, skipped uint64) (err error) {
			c.backup.Rehashed, err = offline.RehashBackup(e.Ctx, c.From, progress, skipped)
			return err
		}
	}
	o.Progress = func(done, total uint64) { bars.UpdateBar("verify", done, total) }
	report, err := verify.Log(e.Ctx, entries, o)
	if c.judge(e, entries.Log, err); err == nil && c.verdict != nil && c.verdict.IsConflict() {
		err = &eventlog.Distrust{Reason: c.verdict.Reason}
	}
	return report, err
}

func (c *VerifyCmd) readsDataDir() bool {
	return !c.Resolver().IsRemote() && cmp.Or(c.From, c.Archive, c.Backup, c.Export) == ""
}

// explainForgottenArchive replaces the advice to restore a missing file if the owner has given up
// part of the archive.
func (c *VerifyCmd) explainForgottenArchive(err error) error {
	file, isMissing := errors.AsType[archive.MissingFileError](err)
	if !isMissing || !c.readsDataDir() || !embedded.IsArchiveForgotten(c.Data) {
		return err
	}
	return clierr.Hint(eventlog.ArchiveError(fmt.Errorf("%s %s is missing", file.Kind, file.Path)), "archived entries were given up with forget-mark (see effectd archive status), "+
		"and the log cannot be verified without them; if a backup or an export has them, run effectd verify --from LOCATION")
}

// judge gets the verdict if the source is a data directory. The error is that of reading the log.
func (c *VerifyCmd) judge(e *cli.Env, log eventlog.Log, damage error) {
	if !c.readsDataDir() {
		return
	}
	if !errors.Is(damage, eventlog.ErrUntrusted) || errors.As(damage, new(verify.MarkError)) {
		damage = nil
	}
	o := embedded.Options{Data: c.Data, Anchor: c.Anchor}
	o.Backup, c.verdictErr = e.BackupFromEnvironment()
	if c.verdictErr != nil {
		return
	}
	v, err := offline.Inspect(e.Ctx, o, log, damage)
	c.verdictErr = err
	if err == nil {
		c.verdict = &verdictReport{v.MayWrite(), v}
	}
}

// openEntries opens the source that the flags select.
func (c *VerifyCmd) openEntries(e *cli.Env) (*logsource.Entries, error) {
	if c.From != "" {
		log, err := offline.OpenBackup(e.Ctx, c.From)
		if err != nil {
			return nil, err
		}
		return logsource.FromFile(log), nil
	}
	if c.Archive == "" {
		entries, err := c.Open(e)
		if c.ArchiveDir != "" && errors.Is(err, home.ErrNotLedger) {
			err = clierr.Hint(err, "to verify an archive without its ledger, use --archive instead of --archive-dir")
		}
		return entries, err
	}
	keys, err := verify.Keys(c.Key, c.Resolver())
	if err != nil {
		return nil, err
	}
	segments, err := archive.OpenSegments(c.Archive, keys)
	if err != nil {
		return nil, err
	}
	return logsource.FromFile(segments), nil
}

// PrintReport prints the rules that were checked, followed by the first violation, if any.
func PrintReport(p *cli.Page, r *audit.Report) {
	p.Row("RULE", "CHECKED", "RESULT")
	for _, rule := range r.Rules {
		p.Row(rule.Title(), words.Number(rule.Checked), describeRuleResult(rule))
	}
	p.Line("")
	size := words.Count(r.Entries, "entry", "entries") + ", " + words.Count(r.Events, "event", "events")
	if r.Begins > 0 {
		p.Line(fmt.Sprintf("%s. This is a partial log that starts at entry %d, so rules that depend on earlier entries were not checked.", size, r.Begins))
	} else if r.Before > 0 {
		p.Line(fmt.Sprintf("%s; entries up to %d were verified in an earlier run", size, r.Before))
	} else {
		p.Line(size + ", state digest " + string(r.Digest))
	}
	if r.Open > 0 {
		p.Line(words.Count(r.Open, "admitted effect has", "admitted effects have") + " no result yet")
	}
	if r.Protected > 0 {
		p.Line(words.Count(r.Protected, "protected payload is", "protected payloads are") + " not in the log. Values derived from protected payloads were not recomputed, even for payloads that have not been shredded.")
	}
	if r.First != nil && r.First.Newer {
		p.Line(fmt.Sprintf("Every rule holds for the entries before entry %d. That entry was %s: %s.", r.First.Position.Seq, r.First.Message, clierr.StartNewer))
		return
	}
	if r.First != nil {
		p.Line("First violation: " + display.Finding(r.First))
		return
	}
	if r.Begins > 0 {
		p.Line("Every applicable rule holds.")
		return
	}
	p.Line("Every rule holds.")
}

// printBackupReport prints how far a backup reaches and whether a restore can use its keyring.
func printBackupReport(p *cli.Page, r *offline.BackupReport) {
	if r == nil {
		return
	}
	p.Line(fmt.Sprintf("The backup ends at entry %d, of %s.", r.Seq, r.Time.Time().UTC().Format(time.RFC3339)))
	if r.Rehashed.Skipped > 0 {
		p.Line(offline.DescribeRehashed(r.Rehashed))
	}
	if r.Archived > 0 {
		p.Line(fmt.Sprintf("The ledger's archive reaches entry %d, so this backup is outdated or has lost its newest entries.", r.Archived))
	}
	switch r.Keyring {
	case "verified":
		p.Line("The root key decrypts the keyring.")
	case "absent":
		p.Line("The backup has no keyring, because the owner saves the ledger's keys. A restore also needs those.")
	default:
		p.Line("The keyring was not decrypted. To check it, set EFFECTD_ROOT_KEY or EFFECTD_ROOT_KEY_FILE.")
	}
}

func describeRuleResult(r audit.Rule) string {
	switch {
	case r.Violations > 0:
		text := words.Count(r.Violations, "violation", "violations")
		if r.First != nil {
			text += "; the first is " + display.Finding(r.First)
		}
		return text
	case r.Checked == 0:
		return "nothing to check"
	}
	return "holds"
}
