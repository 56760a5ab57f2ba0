package main

import (
	"context"
	"errors"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// ledgerCmd are the commands about the ledger itself.
type ledgerCmd struct {
	Status       ledgerStatusCmd  `cmd:"" help:"Show whether it is trusted, whether it dispatches, and how full it is."`
	Usage        ledgerUsageCmd   `cmd:"" help:"Show what it holds, by user and operation, and what may be collected when."`
	ConfirmPlace ledgerPlaceCmd   `cmd:"" name:"confirm-place" help:"Have a ledger go on that was copied, moved or restored, after showing what it knows."`
	ConfirmClock ledgerConfirmCmd `cmd:"" name:"confirm-clock" help:"Trust the wall clock as it stands, after a step."`
	Upgrade      ledgerUpgradeCmd `cmd:"" help:"Write the log in the newest format, once every node runs this version."`
}

// ledgerStatusCmd shows the ledger. An untrusted one is exit code 4, one with troubles 1.
type ledgerStatusCmd struct{ target }

// Run implements the command.
func (c *ledgerStatusCmd) Run(e *env) error {
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		s, err := l.Status(ctx)
		if err != nil {
			return err
		}
		e.show(s, func(p *page) {
			statusPage(p, &s)
			for _, older := range c.olderFiles(&s) {
				p.field("older file", older)
			}
		})
		if !s.Trusted || !s.ClockTrusted {
			return exitUnreachable
		}
		if len(s.Troubles) > 0 {
			return exitRefused
		}
		return nil
	})
}

// olderFiles says which files of the data directory the log has newer revisions of.
func (c *ledgerStatusCmd) olderFiles(s *wire.Status) []string {
	h, err := home.Open(c.Data, "")
	if c.NATS != "" || err != nil || !h.HoldsFiles() {
		return nil
	}
	return datadir.OutdatedFiles(h, s)
}

// storeWords says how the log is kept.
func storeWords(s events.Store) string {
	synced := "an entry is on disk before it is acknowledged"
	if s.Sync == events.SyncServer {
		synced = "an entry is on disk when the servers' sync_interval says"
	}
	return string(s.Kind) + ", " + count(s.Replicas, "copy", "copies") + "; " + synced
}

func statusPage(p *page, s *wire.Status) {
	p.field("ledger", string(s.LedgerID))
	trusted := "yes"
	if s.Newer {
		trusted = "read only: " + s.Reason + "; " + clierr.StartNewer
	} else if !s.Trusted {
		trusted = "NO: " + s.Reason
	}
	p.field("trusted", trusted)
	if !s.ClockTrusted {
		p.field("clock", "NOT TRUSTED: nothing is written until it is confirmed")
	}
	p.field("dispatching", yesNo(s.Dispatching))
	for _, trouble := range s.Troubles {
		p.field("trouble", p.next(trouble))
	}
	for _, w := range s.Warnings {
		p.field("warning", p.next(w))
	}
	for _, h := range s.Held {
		p.field("held", count(h.Effects, "effect", "effects")+" of "+string(h.Operation)+" by "+heldWords(h.HeldBy, h.Until, h.Detail, s.Time.Time()))
	}
	p.field("intake", display.Intake(&s.Intake))
	p.field("signed", display.Heads(&s.Heads))
	p.field("feed", display.Feed(&s.Feed))
	p.field("position", s.Position.String())
	if s.Store.Kind != "" {
		p.field("store", storeWords(s.Store))
	}
	p.field("log format", number(int64(max(s.Format, 1)))+p.next(upgradeWords(s.Format)))
	p.field("ledger time", clockTime(s.Time))
	p.field("node", s.Node+", "+s.Program+standbyWords(s.Standby))
	if len(s.Nodes) > 1 {
		for _, n := range s.Nodes {
			p.field("member", display.Node(n))
		}
	}
	p.field("policy", "revision "+number(s.PolicyRevision))
	p.field("profile", s.Limits.Profile)
	p.field("records", of(s.Usage.EffectRecords, s.Limits.EffectRecords, number))
	p.field("live state", of(s.Usage.LiveBytes, s.Limits.LiveBytes, size))
	p.field("log", size(s.Usage.LogBytes)+" of "+size(s.Limits.LogBytes))
	for _, state := range wire.States() {
		if n := s.Effects[state]; n > 0 {
			p.field(string(state), number(n))
		}
	}
}

// ledgerConfirmCmd lets writes go on after the wall clock stepped.
type ledgerConfirmCmd struct{ target }

// Run implements the command.
func (c *ledgerConfirmCmd) Run(e *env) error {
	return c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		r, err := client.Call[wire.EmptyRequest, wire.ClockReply](ctx, l, wire.LedgerConfirm, wire.EmptyRequest{})
		if err != nil {
			return changed(err)
		}
		e.show(r, func(p *page) {
			p.field("ledger time", clockTime(r.Time))
			p.field("clock", map[bool]string{true: "trusted", false: "NOT TRUSTED"}[r.ClockTrusted])
		})
		return nil
	})
}

// upgradeWords says what to do about a log in an earlier format.
func upgradeWords(format int) string {
	if format < events.NewestLogFormat {
		return "; once every node runs this version: effectd ledger upgrade"
	}
	return ""
}

// ledgerUpgradeCmd has the log go on in the newest format.
type ledgerUpgradeCmd struct{ target }

// Run implements the command.
func (c *ledgerUpgradeCmd) Run(e *env) error {
	err := c.call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		r, err := client.Call[wire.EmptyRequest, wire.UpgradeReply](ctx, l, wire.LedgerUpgrade, wire.EmptyRequest{})
		if err != nil {
			return changed(err)
		}
		e.show(r, func(p *page) { p.field("log format", number(int64(r.Format))) })
		return nil
	})
	if errors.Is(err, client.ErrDenied) {
		return clierr.Hint(err, "act as an operator; if the server has the configuration that an earlier version printed, print it again and have the server load it: effectd nats-config")
	}
	return err
}

func standbyWords(standby bool) string {
	if standby {
		return ", standby"
	}
	return ""
}
