package cli

import (
	"cmp"
	"errors"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// A LogSourceFlags holds the flags that specify where to read log entries from: a ledger, a backup
// or an export file.
type LogSourceFlags struct {
	Target
	Backup string `placeholder:"DIR" type:"location" xor:"taken" help:"Read the log from a continuous backup or one created by \"nats backup stream\", instead of from a ledger."`
	Export string `placeholder:"FILE" type:"location" xor:"taken" help:"Read the log from a file written by \"effectd export\", instead of from a ledger."`

	ArchiveDir string `placeholder:"DIR" type:"location" help:"Directory or s3:// URL to read archived entries from when using --nats or --backup (default: the directory recorded in the log, or else the ledger's nodes)."`

	IsOwner bool `kong:"-"` // see [connect.Target.IsOwner]
}

// Open opens the source. The caller must close the result.
func (s *LogSourceFlags) Open(e *Env) (*logsource.Entries, error) {
	return logsource.Source{Ledger: s.resolveLedger(e), Backup: s.Backup, Export: s.Export}.Open(e.Ctx)
}

// OpenLiveLog opens the log of a running ledger, which can be followed.
func (s *LogSourceFlags) OpenLiveLog(e *Env) (eventlog.Log, func(), error) {
	return s.resolveLedger(e).OpenLiveLog(e.Ctx)
}

func (s *LogSourceFlags) resolveLedger(e *Env) connect.Target {
	ledger := s.Resolver()
	ledger.Archive, ledger.IsOwner = s.ArchiveDir, s.IsOwner
	ledger.OnFallback = func(cause error) { e.Note("Reading archived entries through the ledger, because %v", cause) }
	return ledger
}

// Read calls `use` for each log entry in order, and stops early if `use` returns false. It displays
// a progress bar while it is reading.
func (s *LogSourceFlags) Read(e *Env, what string, use func(*events.Stored) (more bool, err error)) error {
	log, err := s.openAsAuditor(e)
	if err != nil {
		return err
	}
	defer log.Close()
	return readEntries(e, log, what, 1, use)
}

// openAsAuditor is like [LogSourceFlags.Open], and names the required role if the flags name a user.
func (s *LogSourceFlags) openAsAuditor(e *Env) (*logsource.Entries, error) {
	log, err := s.Open(e)
	namesUser := s.NATSContext == "" && (s.As != "" || s.NKey != "" || s.Server.Creds != "")
	if err != nil && !errors.Is(err, connect.ErrNotRunning) && s.APIURL == "" && namesUser && !s.IsCopy() {
		return nil, clierr.Hint(err, "reading the log requires the %s role; pass --as %s", events.RoleAuditor, events.RoleAuditor)
	}
	return log, err
}

func readEntries(e *Env, log *logsource.Entries, what string, from uint64, use func(*events.Stored) (more bool, err error)) error {
	bars := NewProgress(e.Err)
	defer bars.Close()
	return log.Each(e.Ctx, from, func(done, total uint64) { bars.UpdateBar(what, done, total) }, func(stored events.Stored) error {
		more, err := use(&stored)
		if err == nil && !more {
			return logsource.ErrStop
		}
		return err
	})
}

// SortCopyFlags moves the location of a copy to the flag for its kind, whichever flag named it.
func SortCopyFlags(export, streamBackup, continuousBackup *string) {
	location := cmp.Or(*export, *streamBackup, *continuousBackup)
	flags := map[logsource.Kind]*string{logsource.Export: export, logsource.StreamBackup: streamBackup, logsource.ContinuousBackup: continuousBackup}
	if flag := flags[logsource.KindOf(location)]; flag != nil {
		*export, *streamBackup, *continuousBackup = "", "", ""
		*flag = location
	}
}

// Entries returns a [projector.Entries] iterator that reads the log entries from s.
func (s *LogSourceFlags) Entries(e *Env, what string) projector.Entries {
	return func(use func(*events.Stored) (bool, error)) error { return s.Read(e, what, use) }
}
