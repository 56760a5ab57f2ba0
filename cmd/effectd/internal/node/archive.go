package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ArchiveCmd groups the archive subcommands.
type ArchiveCmd struct {
	Enable archiveEnableCmd `cmd:"" users:"owner" help:"Migrate the log to a stream that supports archiving. All nodes must be stopped."`
	Run    archiveRunCmd    `cmd:"" help:"Move old entries from the stream to the archive now."`
	Status archiveStatusCmd `cmd:"" users:"operator, auditor; for a stopped node: owner" help:"Show which entries are archived. If archiving has stopped, also show why."`
}

// archiveEnableCmd migrates the log to a stream that supports archiving. All of the ledger's nodes
// must be stopped.
type archiveEnableCmd struct{ nodeFlags }

// Run implements the command.
func (c *archiveEnableCmd) Run(e *cli.Env) error {
	bars := cli.NewProgress(e.Err)
	defer bars.Close()
	o, err := c.options(e, slog.New(slog.DiscardHandler), bars)
	if err != nil {
		return err
	}
	m, err := offline.EnableArchive(e.Ctx, o)
	bars.Close()
	switch {
	case errors.Is(err, home.ErrLocked):
		return clierr.Hint(err, "stop all of the ledger's nodes, then run the command again")
	case errors.Is(err, offline.ErrMigrating):
		return clierr.Hint(err, "do not delete the data directory, because it may contain the only copy of the log; fix the "+
			"cause, and run the same command again")
	case err != nil:
		return err
	}
	e.Show(m, func(p *cli.Page) {
		p.Field("ledger", m.LedgerID)
		p.Field("archive", m.Dir)
		p.Field("old store", string(m.OldFingerprint))
		p.Field("new store", string(m.NewFingerprint))
		if m.Former != "" {
			p.Line("The previous store is in " + m.Former + ". You can delete it once effectd verify passes.")
		}
		if m.Repeat {
			p.Line("Archiving was already enabled.")
			return
		}
		p.Line("Archiving is enabled. Use the same \"archive\" setting on every node, then start the nodes.")
	})
	return nil
}

// archiveRunCmd archives log entries on demand.
type archiveRunCmd struct {
	cli.Target
	Keep string `placeholder:"30d" help:"How long entries stay in the stream before they are archived (default: archive.keep in effectd.yaml)."`
}

// Run implements the command.
func (c *archiveRunCmd) Run(e *cli.Env) error {
	var request wire.ArchiveRunRequest
	if c.Keep != "" {
		keep, err := home.ParseRetention(c.Keep)
		if err != nil {
			return clierr.Usage("--keep: "+err.Error(), "for example --keep 30d")
		}
		e.WarnAboutMinutes("keep", c.Keep)
		request.KeepMS = new(keep.Milliseconds())
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		began := e.Now()
		s, err := l.ArchiveRun(ctx, request)
		keep, first := s.KeepMS, s.FirstSeq-s.Removed
		if request.KeepMS != nil {
			keep = *request.KeepMS
		}
		// Reuse the same cutoff for every request, so that the loop ends even on a busy ledger.
		for err == nil && s.More {
			s, err = l.ArchiveRun(ctx, wire.ArchiveRunRequest{KeepMS: new(min(keep+e.Now().Sub(began).Milliseconds(), wire.MaxKeepMS))})
		}
		if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.Unsupported {
			return clierr.Hint(err, "see docs/operations/capacity.md#archiving")
		}
		if err != nil {
			return err
		}
		s.Removed = s.FirstSeq - first
		e.Show(s, func(p *cli.Page) {
			printArchiveStatus(p, &s)
			p.Field("removed", words.Count(int64(s.Removed), "entry", "entries"))
		})
		return nil
	})
}

// archiveStatusCmd shows the archive's status. The exit code is 1 if the status includes a problem.
type archiveStatusCmd struct{ cli.Target }

// Run implements the command.
func (c *archiveStatusCmd) Run(e *cli.Env) error {
	var s wire.Archive
	err := c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) (err error) {
		s, err = l.ArchiveStatus(ctx)
		return err
	})
	if errors.Is(err, connect.ErrNotRunning) {
		s, err = offline.ArchiveStatus(e.Ctx, embedded.Options{Data: c.Data})
	}
	if err != nil {
		return err
	}
	e.Show(s, func(p *cli.Page) { printArchiveStatus(p, &s) })
	if s.Reason != "" {
		return cli.ExitRefused
	}
	return nil
}

func printArchiveStatus(p *cli.Page, s *wire.Archive) {
	p.Field("enabled", formatYesNo(s.Enabled))
	p.Field("problem", p.AddConnectionFlags(s.Reason))
	p.Field("directory", s.Dir)
	if keep := time.Duration(s.KeepMS) * time.Millisecond; s.Enabled && keep > 0 && keep%(24*time.Hour) == 0 {
		p.Field("keep", fmt.Sprintf("%dd", keep/(24*time.Hour)))
	} else if s.Enabled {
		p.Field("keep", keep.String())
	}
	archived := "nothing"
	if s.Archived > 0 {
		archived = fmt.Sprintf("entries 1 to %d", s.Archived)
	}
	if s.Segments > 0 && s.Reason == "" { // the totals are incomplete if a manifest is damaged
		archived += fmt.Sprintf(", in %s, %s", words.Count(s.Segments, "segment", "segments"), display.Size(s.Bytes))
	}
	p.Field("archived", archived)
	p.Field("stream", fmt.Sprintf("entries %d to %d, %s", s.FirstSeq, s.LastSeq, display.Size(s.StreamBytes)))
}
