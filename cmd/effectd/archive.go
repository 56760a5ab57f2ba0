package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// archiveCmd groups the archive subcommands.
type archiveCmd struct {
	Enable archiveEnableCmd `cmd:"" users:"owner" help:"Migrate the log to a stream that supports archiving. All nodes must be stopped."`
	Run    archiveRunCmd    `cmd:"" help:"Move old entries from the stream to the archive now."`
	Status archiveStatusCmd `cmd:"" users:"operator, auditor; for a stopped node: owner" help:"Show which entries are archived. If archiving has stopped, also show why."`
}

// archiveEnableCmd migrates the log to a stream that supports archiving. All of the ledger's nodes
// must be stopped.
type archiveEnableCmd struct{ nodeFlags }

// Run implements the command.
func (c *archiveEnableCmd) Run(e *env) error {
	bars := newProgress(e.err)
	defer bars.close()
	o, err := c.options(e, slog.New(slog.DiscardHandler), bars)
	if err != nil {
		return err
	}
	m, err := embedded.EnableArchive(e.ctx, o)
	bars.close()
	switch {
	case errors.Is(err, home.ErrLocked):
		return clierr.Hint(err, "stop all of the ledger's nodes, then run the command again")
	case errors.Is(err, embedded.ErrMigrating):
		return clierr.Hint(err, "do not delete the data directory, because it may contain the only copy of the log; fix the "+
			"cause, and run the same command again")
	case err != nil:
		return err
	}
	e.show(m, func(p *page) {
		p.field("ledger", m.LedgerID)
		p.field("archive", m.Dir)
		p.field("old store", string(m.OldFingerprint))
		p.field("new store", string(m.NewFingerprint))
		if m.Former != "" {
			p.line("The previous store is in " + m.Former + ". You can delete it once effectd verify passes.")
		}
		if m.Repeat {
			p.line("Archiving was already enabled.")
			return
		}
		p.line("Archiving is enabled. Use the same \"archive\" setting on every node, then start the nodes.")
	})
	return nil
}

// archiveRunCmd archives log entries on demand.
type archiveRunCmd struct {
	target
	Keep string `placeholder:"30d" help:"How long entries stay in the stream before they are archived (default: archive.keep in effectd.yaml)."`
}

// Run implements the command.
func (c *archiveRunCmd) Run(e *env) error {
	var request wire.ArchiveRunRequest
	if c.Keep != "" {
		keep, err := home.ParseRetention(c.Keep)
		if err != nil {
			return clierr.Usage("--keep: "+err.Error(), "for example --keep 30d")
		}
		e.warnAboutMinutes("keep", c.Keep)
		request.KeepMS = new(keep.Milliseconds())
	}
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		began := e.now()
		s, err := l.ArchiveRun(ctx, request)
		keep, first := s.KeepMS, s.FirstSeq-s.Removed
		if request.KeepMS != nil {
			keep = *request.KeepMS
		}
		// Reuse the same cutoff for every request, so that the loop ends even on a busy ledger.
		for err == nil && s.More {
			s, err = l.ArchiveRun(ctx, wire.ArchiveRunRequest{KeepMS: new(min(keep+e.now().Sub(began).Milliseconds(), wire.MaxKeepMS))})
		}
		var refusal *wire.Error
		if errors.As(err, &refusal) && refusal.Code == wire.Unsupported {
			return clierr.Hint(err, "see docs/operations/capacity.md#archiving")
		}
		if err != nil {
			return err
		}
		s.Removed = s.FirstSeq - first
		e.show(s, func(p *page) {
			printArchiveStatus(p, &s)
			p.field("removed", formatCount(int64(s.Removed), "entry", "entries"))
		})
		return nil
	})
}

// archiveStatusCmd shows the archive's status. The exit code is 1 if the status includes a problem.
type archiveStatusCmd struct{ target }

// Run implements the command.
func (c *archiveStatusCmd) Run(e *env) error {
	var s wire.Archive
	err := c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) (err error) {
		s, err = l.ArchiveStatus(ctx)
		return err
	})
	if errors.Is(err, connect.ErrNotRunning) {
		s, err = embedded.ArchiveStatus(e.ctx, embedded.Options{Data: c.Data})
	}
	if err != nil {
		return err
	}
	e.show(s, func(p *page) { printArchiveStatus(p, &s) })
	if s.Reason != "" {
		return exitRefused
	}
	return nil
}

// archiveAdvice returns a hint on how to recover from an archive error, or "" for any other kind of
// error. It has to match on the message text, because errors that are received from a node do not
// keep their Go types.
func archiveAdvice(message string) string {
	if strings.Contains(message, eventlog.ErrArchive.Error()) || strings.HasPrefix(message, embedded.ArchivingStopped) {
		return "fix the cause and run the command again; see docs/operations/capacity.md#archiving"
	}
	return ""
}

func printArchiveStatus(p *page, s *wire.Archive) {
	p.field("enabled", formatYesNo(s.Enabled))
	p.field("problem", p.addConnectionFlags(s.Reason))
	p.field("directory", s.Dir)
	if keep := time.Duration(s.KeepMS) * time.Millisecond; s.Enabled && keep > 0 && keep%(24*time.Hour) == 0 {
		p.field("keep", fmt.Sprintf("%dd", keep/(24*time.Hour)))
	} else if s.Enabled {
		p.field("keep", keep.String())
	}
	archived := "nothing"
	if s.Archived > 0 {
		archived = fmt.Sprintf("entries 1 to %d", s.Archived)
	}
	if s.Segments > 0 && s.Reason == "" { // the totals are incomplete if a manifest is damaged
		archived += fmt.Sprintf(", in %s, %s", formatCount(s.Segments, "segment", "segments"), formatSize(s.Bytes))
	}
	p.field("archived", archived)
	p.field("stream", fmt.Sprintf("entries %d to %d, %s", s.FirstSeq, s.LastSeq, formatSize(s.StreamBytes)))
}
