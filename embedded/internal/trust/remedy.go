package trust

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// NewConflictError returns the distrust that the conflicts cause. It names up to three marks,
// starting with the one that reaches furthest. The log is referred to by the given noun.
func NewConflictError(log string, conflicts []marks.Conflict) error {
	conflicts = slices.Clone(conflicts)
	slices.SortStableFunc(conflicts, func(a, b marks.Conflict) int { return cmp.Compare(b.Seq, a.Seq) })
	first, _ := conflicts[0].Describe(log)
	var named []marks.Kind
	var reasons []string
	for _, c := range conflicts {
		if seq, reason := c.Describe(log); !slices.Contains(named, c.Kind) && (len(named) < 3 || c.Kind == marks.Backup) {
			first, named, reasons = min(first, seq), append(named, c.Kind), append(reasons, reason)
		}
	}
	return NewDistrustError(first, strings.Join(reasons, "; "))
}

// AdviseRecovery returns the next step for a log that conflicts with marks. The log is nil if its
// stream is missing. The backup is this node's own, and is empty if it has none. `others` lists
// further marks with which recover will compare the backup.
func AdviseRecovery(ctx context.Context, d *site.Directory, log eventlog.Log, conflicts []marks.Conflict, backup marks.Mark, others ...marks.Mark) string {
	var reached uint64
	var differs, isBackupAhead bool
	for _, c := range conflicts {
		if c.Ahead || c.Differs {
			reached, differs, others = max(reached, c.Seq), differs || c.Differs, append(others, c.Mark)
			isBackupAhead = isBackupAhead || backup.Seq > 0 && c.Kind == marks.Backup && c.SHA256 == backup.SHA256
		}
	}
	isMissing := func(m marks.Mark) bool {
		if m.Seq == 0 || m.SHA256 == backup.SHA256 {
			return false
		}
		sha, err := ReadBackupDigest(ctx, backup.Location, m.Seq)
		return err == nil && sha != m.SHA256
	}
	// A log that is shorter than the backup may have diverged from it too.
	if isBackupAhead && !differs && log != nil {
		if last, err := log.Last(ctx); err == nil && last > 0 {
			end, err := eventlog.Seen(ctx, log, last)
			differs = err == nil && isMissing(marks.Mark{Seq: end.Seq, SHA256: end.SHA256})
		}
	}
	isShared := d.Options.NATSURL != ""
	stop := "stop the node"
	if isShared {
		stop = "stop every node"
	}
	// Without its anchor, a node cannot prove that any copy is complete.
	isAnchorLost := slices.Contains(others, marks.Mark{Kind: marks.Anchor})
	if reached == 0 && isShared && !isAnchorLost {
		return stop + ", and run: " + RecoverCommand(d)
	}
	// An external stream that has diverged cannot be completed from a copy.
	if !isBackupAhead || differs && isShared {
		return fmt.Sprintf("%s; if a backup or an export has the missing entries, pass it to recover with --export FILE; otherwise, run: %s",
			stop, RecoverCommand(d, "--accept-loss"))
	}
	flags := []string{"--export", filepath.Join(backup.Location, site.BackupLogFile)}
	if objectstore.IsURL(backup.Location) {
		flags[1] = backup.Location
	}
	if differs || isAnchorLost || slices.ContainsFunc(others, isMissing) {
		flags = append(flags, "--accept-loss")
	}
	return stop + ", and restore the log from the backup by running: " + RecoverCommand(d, flags...)
}

// RecoverCommand returns the command that recovers this directory.
func RecoverCommand(d *site.Directory, flags ...string) string {
	o, args := d.Options, []string{"effectd", "recover", "--data", d.Home.Dir()}
	add := func(flag, value, implied string) {
		if value != "" && value != implied {
			args = append(args, flag, value)
		}
	}
	add("--config", o.Config, o.Data)
	add("--anchor", o.Anchor, d.Home.AnchorDir())
	if o.NATSURL != "" {
		add("--nats", o.NATSURL, "")
		add("--nkey", o.NKeyFile, o.NATS.Creds)
		add("--creds", o.NATS.Creds, "")
		add("--tls-ca", o.NATS.CA, "")
		add("--tls-cert", o.NATS.Cert, "")
		add("--tls-key", o.NATS.Key, "")
		add("--js-domain", o.NATS.Domain, "")
	}
	args = append(args, flags...)
	for i := range args {
		args[i] = words.ShellWord(args[i])
	}
	return strings.Join(args, " ")
}

func NewUnreadMarkError(d *site.Directory, m marks.Mark, cause error) error {
	return fmt.Errorf("%s cannot be read, so a rollback of the log could go unnoticed: %w; make it available again; "+
		"only if it is permanently lost, run: effectd ledger forget-mark %s --data %s", m, cmp.Or(cause, errors.New("it is missing or empty")), m.Kind, words.ShellWord(d.Home.Dir()))
}
