package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// ledgerConfirmPlaceCmd enables writes to a ledger that was copied, moved or restored. With
// --show, it prints the users, tasks and policy for review, because they may have changed since the
// copy was taken.
type ledgerConfirmPlaceCmd struct {
	cli.Target
	Allow []string `placeholder:"OPERATION" help:"Accept new effects for this operation, even though they might duplicate effects that are missing from the log. You can repeat this flag."`
	Show  bool     `help:"Show what would be confirmed, with the users, tasks and policy, without confirming it."`
	Rules string   `enum:",log,files" default:"" placeholder:"log|files" help:"After a recovery, choose whether the log or the configuration files hold where they differ. Files that match an earlier revision are never loaded."`

	AlreadySent []string `placeholder:"FILE" sep:"none" help:"With --allow, refuse the requests that the service has already carried out. The file has the service's idempotency keys or the business keys, one on each line, and must reach back before the gap. For kind: caller, it can list the calls' own keys."`
	NotSent     []string `placeholder:"OPERATION=KEY" sep:"none" help:"Remove a key that was recorded as already sent by mistake. Write TENANT/OPERATION to remove a business key for one tenant only. You can repeat this flag."`

	TakeBackup bool `help:"Let a restored or copied ledger write to the original's backup and archive. That stops the original. A separate ledger needs its own backup."`

	Config string `placeholder:"DIR" type:"path" help:"After recover --from, and with --take-backup, move the configuration to the lost node's directory. Files that are already there are kept, and compared with the log."`
	Anchor string `placeholder:"DIR" type:"path" help:"After recover --from, and with --take-backup, move the anchor to the lost node's directory."`
}

// confirmPlaceResult is the command's JSON output.
type confirmPlaceResult struct {
	offline.ConfirmedPlace
	Confirmed bool              `json:"confirmed"`
	Position  events.Position   `json:"position"`
	Users     []events.User     `json:"users"`
	Policy    string            `json:"policy"`
	Tasks     []wire.TenantTask `json:"tasks"`
	// KeysPending is set if keys wait in the data directory for the node to log them.
	KeysPending bool `json:"keys_pending,omitzero"`

	allowed []string       // the operations passed to --allow
	endsAt  events.Instant // the time of the last entry
	clock   aggregate.Clock
	removed []string // the values of --not-sent
	rules   string   // the value of --rules
	command string   // this command, without the flags that change something

	isExternal, isRunning bool
}

// Run implements the command.
func (c *ledgerConfirmPlaceCmd) Run(e *cli.Env) error {
	if err := c.takePaths(e); err != nil {
		return err
	}
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	plan := offline.ReadStartPlan(h) // a running node removes it
	o := offline.PlaceOptions{Data: c.Data, External: c.NATS != "" || h.Elsewhere(), Show: c.Show, Rules: c.Rules, TakeBackup: c.TakeBackup}
	node, err := connect.Node(h)
	if err == nil {
		o.Config, o.External = node.Config, node.External
	}
	for _, name := range c.Allow {
		o.Allow = append(o.Allow, events.OperationName(name))
	}
	if err := c.setKeyOptions(&o); err != nil {
		return err
	}
	var r confirmPlaceResult
	from := cli.LogSourceFlags{Target: c.Target, IsOwner: true}
	damage, err := from.UseLogEnd(e, func(end cli.LogEnd) (err error) {
		r, err = c.confirm(o, end)
		return err
	})
	if damage != nil {
		return e.ReportDamage(damage)
	}
	if errors.Is(err, offline.ErrRulesDiffer) {
		return clierr.Hint(err, "nothing was confirmed; pass --rules log to keep the log's rules, or --rules files to load the files")
	}
	if err != nil {
		return err
	}
	if !c.Show {
		err = resumeWritesAndWait(e, h, c.TakeBackup)
	}
	r.command = "effectd ledger confirm-place --data " + hint.Quote(h.Dir()) + c.formatConnectionFlags()
	r.KeysPending = h.HasUnloggedKeys()
	r.isExternal, r.isRunning = o.External, cli.IsNodeRunning(c.Data)
	if configured, err := home.Open(c.Data, h.LoadedConfigDir()); err == nil {
		h = configured
	}
	e.Show(&r, func(p *cli.Page) {
		printConfirmPlaceResult(p, &r, r.endsAt.Time())
		printNextSteps(&r, &restoreSteps{Resumption: r.Resumption, page: p, home: h, plan: plan, config: h.LoadedConfigDir()})
	})
	return err
}

// takePaths applies --config and --anchor.
func (c *ledgerConfirmPlaceCmd) takePaths(e *cli.Env) error {
	switch {
	case c.Config == "" && c.Anchor == "":
		return nil
	case !c.TakeBackup:
		return clierr.Usage("--config and --anchor take over the original's directories, so they require --take-backup",
			"for a drill or a separate ledger, leave them out, or pass its own directories to recover")
	case c.Show:
		e.Note("note: --show moves nothing, so it does not compare the files in --config with the log")
		return nil
	}
	return offline.TakePaths(c.Data, c.Config, c.Anchor)
}

// confirm changes nothing if a record of the state is unreadable.
func (c *ledgerConfirmPlaceCmd) confirm(o offline.PlaceOptions, end cli.LogEnd) (r confirmPlaceResult, err error) {
	s := end.State
	r = confirmPlaceResult{Confirmed: !c.Show, Position: s.Head().Last, Users: s.Users(), allowed: c.Allow, removed: c.NotSent,
		endsAt: end.Time, clock: s.Head().Clock, rules: c.Rules}
	r.Policy, _, _ = s.Policy()
	s.EachTask(func(t *aggregate.Task) bool {
		r.Tasks = append(r.Tasks, wire.TenantTask{Tenant: t.Tenant, Task: *s.TaskViewAt(t, end.Time, aggregate.LimitScope{})})
		return true
	})
	if err := s.Unread(); err != nil {
		return r, err
	}
	o.EachEntry = end.EachRevisionEntry
	r.ConfirmedPlace, err = offline.ConfirmPlace(o, s)
	return r, err
}

// formatConnectionFlags returns the flags with which a further command reads the log as this one does.
func (c *ledgerConfirmPlaceCmd) formatConnectionFlags() string {
	flags := c.Server.FormatFlags(c.NATS, c.NKey)
	if c.As != "" {
		flags += " --as " + hint.Quote(c.As)
	}
	return flags
}

// setKeyOptions applies --already-sent and --not-sent.
func (c *ledgerConfirmPlaceCmd) setKeyOptions(o *offline.PlaceOptions) error {
	// Ignoring a file, or an unset shell variable, would allow the operation without its keys.
	if len(c.AlreadySent) > 1 || slices.Contains(c.AlreadySent, "") {
		return clierr.Usage("--already-sent takes the name of one file", "join the files of one operation, and run the command once for each operation")
	}
	o.AlreadySent, o.NotSent = strings.Join(c.AlreadySent, ""), map[events.OperationName][]string{}
	for _, text := range c.NotSent {
		name, key, ok := strings.Cut(text, "=")
		if !ok {
			return clierr.Usage("--not-sent "+text+" names no operation", "pass --not-sent OPERATION=KEY")
		}
		o.NotSent[events.OperationName(name)] = append(o.NotSent[events.OperationName(name)], key)
	}
	return nil
}

// isConfirmationInForce reports whether the running node has done all that it will do for a confirmation.
// A standby keeps a confirmation until it leads, unless the confirmation has keys.
func isConfirmationInForce(h *home.Home, isExternal bool) bool {
	if isExternal {
		return !h.HasUnloggedKeys()
	}
	return !h.Unsaid()
}

// resumeWritesAndWait signals the running node to resume writes, and blocks until writes are
// enabled.
func resumeWritesAndWait(e *cli.Env, h *home.Home, takeBackup bool) error {
	node, err := connect.Node(h)
	if err == nil {
		err = nodectl.SignalRequests(e, h, node)
	}
	if errors.Is(err, connect.ErrNotRunning) {
		return nil
	}
	ctx, cancel := context.WithTimeout(e.Ctx, nodectl.ReloadTimeout)
	defer cancel()
	for {
		now, readErr := connect.Node(h)
		hasRestarted := err == nil && readErr == nil && !now.Waits && !(takeBackup && now.Restored)
		if hasRestarted && isConfirmationInForce(h, now.External) {
			return nil
		}
		// On an external server, another node may still remove the cause.
		isBlocked := readErr == nil && now.Cause != "" && now.Cause != wire.CauseGap && now.Cause != wire.CauseCopy
		if isBlocked && (hasRestarted && !now.External || ctx.Err() != nil) {
			verdict := trust.Verdict{Cause: now.Cause, Reason: now.Reason, Remedy: now.Remedy}
			return clierr.Hint(fmt.Errorf("the location is confirmed, but the running node does not write: %s", now.Reason),
				"%s", cmp.Or(cli.Sanitize(strings.Join(verdict.Choices(), "; ")), "see docs/operations/recovery.md"))
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the location is confirmed, but the running node has not resumed yet; check its log: %w", errors.Join(ctx.Err(), err))
		}
		wait.For(ctx, 50*time.Millisecond)
		if err != nil { // The node was still starting up, so try to signal it again.
			if node, err = connect.Node(h); err == nil {
				err = nodectl.SignalRequests(e, h, node)
			}
		}
	}
}
