package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// LedgerCmd groups the ledger administration subcommands.
type LedgerCmd struct {
	Status       ledgerStatusCmd       `cmd:"" users:"any user" help:"Show whether the ledger is trusted, whether it is sending effects, and how much storage it uses."`
	Usage        ledgerUsageCmd        `cmd:"" users:"operator, auditor" help:"Show how much storage each user and operation uses, and when records can be garbage-collected."`
	ConfirmPlace ledgerConfirmPlaceCmd `cmd:"" name:"confirm-place" users:"owner" help:"Review a copied, moved or restored ledger, and enable writes in its new location."`
	ForgetMark   ledgerForgetMarkCmd   `cmd:"" name:"forget-mark" users:"owner" help:"Let a node start without a backup or archive that is lost or unreachable."`
	Restart      ledgerRestartCmd      `cmd:"" users:"owner" help:"Restart a node that is not writing, without stopping its process."`
	ConfirmClock ledgerConfirmClockCmd `cmd:"" name:"confirm-clock" help:"Accept the current system time after a clock jump, and resume writes."`
	Upgrade      ledgerUpgradeCmd      `cmd:"" help:"Switch the log to the newest format. Upgrade every node to this version of effectd first."`
}

// ledgerStatusCmd shows the ledger's status. The exit code is 4 if the ledger is not trusted, and 1
// if the status includes any other problem.
type ledgerStatusCmd struct{ cli.Target }

// Run implements the command.
func (c *ledgerStatusCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		s, err := l.Status(ctx)
		if err != nil {
			return err
		}
		e.Show(s, func(p *cli.Page) {
			p.Field("tenant", string(e.Tenant()))
			PrintStatus(p, &s)
			for _, older := range c.describeOutdatedFiles(&s) {
				p.Field("outdated file", older)
			}
		})
		if !s.Trusted || !s.ClockTrusted {
			return cli.ExitUnreachable
		}
		if len(s.Troubles) > 0 {
			return cli.ExitRefused
		}
		return nil
	})
}

// describeOutdatedFiles returns a description of each local configuration file that is older than
// the revision recorded in the log.
func (c *ledgerStatusCmd) describeOutdatedFiles(s *wire.Status) []string {
	h, err := home.Open(c.Data, "")
	if c.Resolver().IsRemote() || err != nil || !h.HoldsFiles() {
		return nil
	}
	return datadir.OutdatedFiles(h, s)
}

// describeStore describes the log's replication and durability.
func describeStore(s events.Store) string {
	synced := "each entry is synced to disk before it is acknowledged"
	if s.Sync == events.SyncServer {
		synced = "entries are synced to disk according to the servers' sync_interval"
	}
	return string(s.Kind) + ", " + words.Count(s.Replicas, "copy", "copies") + "; " + synced
}

// describeMark describes how far a mark has reached, and the age of that entry.
func describeMark(m wire.MarkStatus, withNode bool) string {
	text := m.Name
	if m.Location != "" {
		text += " in " + m.Location
	}
	if withNode && m.Node != "" {
		text += " of node " + m.Node
	}
	if m.Seq == 0 {
		return text + ": no entry"
	}
	return text + ": entry " + words.Number(int64(m.Seq)) + ", " + words.Duration(time.Duration(m.AgeMS)*time.Millisecond) + " old"
}

// PrintStatus prints the ledger's status.
func PrintStatus(p *cli.Page, s *wire.Status) {
	p.Field("ledger", string(s.LedgerID))
	trusted := "yes"
	if s.Newer {
		trusted = "read only: " + s.Reason + "; " + clierr.StartNewer
	} else if !s.Trusted {
		trusted = "NO: " + s.Reason
	}
	p.Field("trusted", trusted)
	p.Field("cause", string(s.Cause))
	view.PrintChoices(p, trust.Verdict{Cause: s.Cause, Remedy: s.Remedy})
	if !s.ClockTrusted {
		p.Field("clock", "NOT TRUSTED: writes are blocked until an operator confirms that the system time is correct")
	}
	p.Field("dispatching", formatYesNo(s.Dispatching))
	for i, pause := range s.Pauses {
		view.PrintPauses(p, "paused", s.Pauses[i:i+1], s.WallTime().Time())
		p.Row("", "→ to lift the pause: "+p.AddConnectionFlags(words.ResumeCommand(pause.PauseScope)))
	}
	for _, trouble := range s.Troubles {
		p.Message("trouble", trouble)
	}
	for _, w := range s.Warnings {
		p.Message("warning", w)
	}
	for _, h := range s.Held {
		p.Field("held", words.Count(h.Effects, "effect", "effects")+" of operation "+string(h.Operation)+": "+view.DescribeHold(h.HeldBy, h.Until, p.AddConnectionFlags(h.Detail), s.WallTime().Time()))
	}
	p.Field("intake", display.Intake(&s.Intake))
	p.Field("signed", display.Heads(&s.Heads))
	p.Field("feed", display.Feed(&s.Feed))
	p.Field("position", s.Position.String())
	for _, m := range s.Marks {
		p.Field("mark", describeMark(m, len(s.Nodes) > 1))
	}
	if s.Store.Kind != "" {
		p.Field("store", describeStore(s.Store))
	}
	p.Field("log format", words.Number(int64(max(s.Format, 1)))+p.AddConnectionFlags(upgradeHint(s.Format)))
	p.Field("ledger time", display.Time(s.Time))
	printClockOffset(p, s.ClockOffsetMS)
	node := s.Node + ", " + s.Program
	if s.Standby {
		node += ", standby"
	}
	p.Field("node", node)
	if len(s.Nodes) > 1 {
		for _, n := range s.Nodes {
			p.Field("member", display.Node(n))
		}
	}
	p.Field("policy", "revision "+words.Number(s.PolicyRevision))
	p.Field("profile", s.Limits.Profile)
	p.Field("records", cli.FormatUsage(s.Usage.EffectRecords, s.Limits.EffectRecords, words.Number))
	p.Field("live state", cli.FormatUsage(s.Usage.LiveBytes, s.Limits.LiveBytes, display.Size))
	p.Field("log", display.Size(s.Usage.LogBytes)+" of "+display.Size(s.Limits.LogBytes))
	for _, state := range wire.States() {
		if n := s.Effects[state]; n > 0 {
			p.Field(string(state), words.Number(n))
		}
	}
}

func printClockOffset(p *cli.Page, offsetMS int64) {
	if offsetMS != 0 {
		p.Field("clock offset", "ledger time is "+words.Duration(time.Duration(offsetMS)*time.Millisecond)+" ahead of the wall clock; the log has ledger time, and replies are converted")
	}
}

// ledgerConfirmClockCmd resumes writes after the wall clock has jumped.
type ledgerConfirmClockCmd struct{ cli.Target }

// Run implements the command.
func (c *ledgerConfirmClockCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		r, err := client.Call[wire.EmptyRequest, wire.ClockReply](ctx, l, wire.LedgerConfirm, wire.EmptyRequest{})
		if err != nil {
			return cli.MarkOutcomeUnknown(err)
		}
		e.Show(r, func(p *cli.Page) {
			p.Field("ledger time", display.Time(r.Time))
			printClockOffset(p, r.ClockOffsetMS)
			p.Field("clock", map[bool]string{true: "trusted", false: "NOT TRUSTED"}[r.ClockTrusted])
			p.Line("Warning: if the ledger ran with a clock that was ahead, limits and business keys may have ended early. " +
				"This command does not undo what was sent or discarded in that time. Check those effects for duplicates and exceeded limits.")
			p.Line("Unsent effects whose limit is now exceeded are stopped. To find them, run: effectd list --not-done")
		})
		return nil
	})
}

// upgradeHint returns a hint that suggests upgrading the log's format. It returns "" if the log
// already uses the newest format.
func upgradeHint(format int) string {
	if format < events.OldestWrittenLogFormat {
		return "; it switches when only nodes of this version run"
	}
	if format < events.NewestLogFormat {
		return "; once every node runs this version of effectd, you can upgrade the format: effectd ledger upgrade"
	}
	return ""
}

// ledgerUpgradeCmd switches the log to the newest format.
type ledgerUpgradeCmd struct{ cli.Target }

// Run implements the command.
func (c *ledgerUpgradeCmd) Run(e *cli.Env) error {
	err := c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		r, err := client.Call[wire.EmptyRequest, wire.UpgradeReply](ctx, l, wire.LedgerUpgrade, wire.EmptyRequest{})
		if err != nil {
			return cli.MarkOutcomeUnknown(err)
		}
		if r.Format < events.OldestWrittenLogFormat {
			return clierr.Hint(fmt.Errorf("the log is in format %d, the newest that the leader's version writes, but this version needs format %d",
				r.Format, events.OldestWrittenLogFormat), "stop all nodes and start this version, or repeat the command once every node runs 0.8.0 to 0.10.0")
		}
		e.Show(r, func(p *cli.Page) { p.Field("log format", words.Number(int64(r.Format))) })
		return nil
	})
	if errors.Is(err, client.ErrDenied) {
		return clierr.Hint(err, "run this command as an operator; if the NATS server's configuration was generated by an earlier version of effectd, "+
			"regenerate it with effectd nats-config and reload the server")
	}
	return err
}

func formatYesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
