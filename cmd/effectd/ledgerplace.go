package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ledgerConfirmPlaceCmd enables writes to a ledger that was copied, moved or restored. It also
// prints the users, tasks and policy for review, because they may have changed since the copy was
// taken.
type ledgerConfirmPlaceCmd struct {
	target
	Allow []string `placeholder:"OPERATION" help:"Accept new effects for this operation, even though they might duplicate effects that are missing from the log. You can repeat this flag."`
	Show  bool     `help:"Show what would be confirmed, without confirming it."`
	Rules string   `enum:",log,files" default:"" placeholder:"log|files" help:"After a recovery, choose whether the log or the configuration files hold where they differ. Files that match an earlier revision are never loaded."`

	AlreadySent []string `placeholder:"FILE" sep:"none" help:"With --allow, refuse the requests that the service has already carried out. The file has the service's idempotency keys or the business keys, one on each line, and must reach back before the gap."`
	NotSent     []string `placeholder:"OPERATION=KEY" sep:"none" help:"Remove a key that was recorded as already sent by mistake. Write TENANT/OPERATION to remove a business key for one tenant only. You can repeat this flag."`

	TakeBackup bool `help:"After \"effectd recover --from\", let this ledger write to the original's backup and archive. That stops the original. A separate ledger needs its own backup."`
}

// confirmPlaceResult is the command's JSON output.
type confirmPlaceResult struct {
	embedded.ConfirmedPlace
	Confirmed bool              `json:"confirmed"`
	Position  events.Position   `json:"position"`
	Users     []events.User     `json:"users"`
	Policy    string            `json:"policy"`
	Tasks     []wire.TenantTask `json:"tasks"`
	// KeysPending is set if keys wait in the data directory for the node to log them.
	KeysPending bool `json:"keys_pending,omitzero"`

	allowed []string // the operations passed to --allow
	clock   aggregate.Clock
	removed []string // the values of --not-sent
	rules   string   // the value of --rules
}

// Run implements the command.
func (c *ledgerConfirmPlaceCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	from := logSourceFlags{target: c.target, isOwner: true}
	now, damage, err := from.loadStateFromFlag(e, "", "")
	if err != nil {
		return err
	}
	if damage != nil {
		return e.reportDamage(damage)
	}
	o := embedded.PlaceOptions{Data: c.Data, External: c.NATS != "" || h.Elsewhere(), Show: c.Show, Rules: c.Rules, TakeBackup: c.TakeBackup}
	o.EachEntry = func(use func(*events.Stored)) error {
		return from.read(e, "compare", func(s *events.Stored) (bool, error) { use(s); return true, nil })
	}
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
	r := confirmPlaceResult{Confirmed: !c.Show, Position: now.State.Head().Last, Users: now.State.Users(), allowed: c.Allow, removed: c.NotSent, clock: now.State.Head().Clock, rules: c.Rules}
	r.Policy, _, _ = now.State.Policy()
	now.State.EachTask(func(t *aggregate.Task) bool {
		r.Tasks = append(r.Tasks, wire.TenantTask{Tenant: t.Tenant, Task: *now.State.TaskViewAt(t, now.Time, aggregate.LimitScope{})})
		return true
	})
	r.ConfirmedPlace, err = embedded.ConfirmPlace(o, now.State)
	if errors.Is(err, embedded.ErrRulesDiffer) {
		return clierr.Hint(err, "nothing was confirmed; pass --rules log to keep the log's rules, or --rules files to load the files")
	}
	if err != nil {
		return err
	}
	if !c.Show {
		err = e.resumeWritesAndWait(h, c.TakeBackup)
	}
	r.KeysPending = h.HasUnloggedKeys()
	e.show(&r, func(p *page) { printConfirmPlaceResult(p, &r, now.Time.Time()) })
	return err
}

// setKeyOptions applies --already-sent and --not-sent.
func (c *ledgerConfirmPlaceCmd) setKeyOptions(o *embedded.PlaceOptions) error {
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
func (e *env) resumeWritesAndWait(h *home.Home, takeBackup bool) error {
	node, err := connect.Node(h)
	if err == nil {
		err = e.signalRequests(h, node)
	}
	if errors.Is(err, connect.ErrNotRunning) {
		return nil
	}
	ctx, cancel := context.WithTimeout(e.ctx, reloadTimeout)
	defer cancel()
	for {
		if node, readErr := connect.Node(h); err == nil && readErr == nil && !node.Waits && !(takeBackup && node.Restored) && isConfirmationInForce(h, node.External) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the location is confirmed, but the running node has not resumed yet; check its log: %w", errors.Join(ctx.Err(), err))
		case <-time.After(50 * time.Millisecond):
		}
		if err != nil { // The node was still starting up, so try to signal it again.
			if node, err = connect.Node(h); err == nil {
				err = e.signalRequests(h, node)
			}
		}
	}
}

// printConfirmPlaceResult shows the last state recorded in this copy of the ledger, and explains
// what could happen if later entries are missing from its log.
func printConfirmPlaceResult(p *page, r *confirmPlaceResult, now time.Time) {
	printBlocked(p, r)
	p.line("")
	p.field("place", r.Place)
	p.field("log ends", r.Position.String()+", "+r.clock.WallTime(events.InstantOf(now)).Time().Format(time.RFC3339))
	if r.HistoryMissing {
		p.field("gap began", formatClockTime(r.Since))
	}
	for i, u := range r.Users {
		p.row(map[bool]string{true: "users"}[i == 0], string(events.ActorOf(u.Tenant, u.Principal))+", "+describeRole(u))
	}
	for _, tenant := range groupByTenant(r.Tasks) {
		p.line("")
		if tenant.name != "main" {
			p.line("Tenant " + string(tenant.name))
		}
		printTaskTree(p, tenant.tasks, now)
	}
	p.line("")
	p.line("Policy:")
	for line := range strings.Lines(r.Policy) {
		if text := strings.TrimSpace(line); text != "" && !strings.HasPrefix(text, "//") {
			p.line("  " + strings.TrimRight(line, "\n"))
		}
	}
	p.line("")
	p.line("This is the ledger's state as of the last entry in the log. If you changed any users, tasks or policies after that entry, apply " +
		"those changes again.")
	printRuleDifferences(p, r)
	if r.Reason != "" {
		p.line("Confirmation is required because " + r.Reason + ".")
	}
	if r.HistoryMissing {
		p.line("The log may be missing effects after " + formatClockTime(r.Since) + ". Check each service, export its keys, and pass them to --allow OPERATION --already-sent FILE. " +
			"Start the export before that time, so that it includes an action that the log has.")
		if r.SinceIsUncertain {
			p.line("That time may come from a wrong clock. Check everything after the last action that both the service and the log have.")
		}
		p.line(formatCount(r.Unknown, "effect was", "effects were") + " open and may have been sent. When you confirm the location, open effects are marked as unknown, and this ledger will never send them.")
		queued := "Any requests in the queue"
		if r.RestoredRequests > 0 {
			queued = formatCount(r.RestoredRequests, "request", "requests") + " from the backup, and any in the queue,"
		}
		p.line(queued + " will be decided again. A request that was denied in the missing period may then be sent, which is a duplicate " +
			"if its producer has since used another step for the same action.")
		p.line("All other data in the missing entries is also lost, including business keys, limit usage, pauses, task amendments and " +
			"token revocations. As a result, the ledger may accept effects that a limit or a business key would otherwise have blocked. " +
			"Reapply any pauses, amendments and revocations that you still need.")
	}
	if r.HeadKey != "" {
		p.line("Heads are now signed with a new key. Copy keys/heads.key to the ledger's other nodes unless they have the root key, and give this public key to your witnesses and auditors: " + r.HeadKey)
	}
	if r.SharedBackup != "" && !r.BackupTaken {
		p.line("If this is a copy whose original uses the backup in " + r.SharedBackup + ", continuing takes the backup and stops the original. A separate ledger needs its own backup.")
	}
	printSentKeys(p, r)
	if len(r.allowed) > 0 {
		verb := "would accept"
		if r.Confirmed {
			verb = "accept"
		}
		p.line("These operations " + verb + " new effects because you allowed them: " + strings.Join(r.allowed, ", ") + ".")
	}
	if r.BackupTaken {
		p.line("This ledger has taken the original's backup and archive. The original can still send until it notices this node's first write to the backup, so stop it yourself.")
	}
	if r.BackupWithheld {
		p.line("This ledger does not write to the original's backup or archive. Once the original can no longer run, repeat this command with --take-backup.")
		p.line(takeBackupWarning)
	}
	if r.Confirmed {
		p.line("Confirmed: the ledger will run from this location. Do not run any other copy of this ledger.")
	}
	printBlocked(p, r)
}

// printBlocked shows the operations that refuse new effects after the confirmation, or will.
func printBlocked(p *page, r *confirmPlaceResult) {
	if len(r.Refused) == 0 && r.Confirmed {
		p.line("No operation is blocked now.")
	} else if len(r.Refused) == 0 {
		p.line("No operation would be blocked after this confirmation.")
	}
	for _, name := range slices.Sorted(maps.Keys(r.Until)) {
		p.line("Operation " + string(name) + " accepts new effects only until " + formatClockTime(r.Until[name]) + ". It is then blocked, because its service may forget the idempotency keys of effects that are missing from the log. To prevent that, pass --allow " + string(name) + " --already-sent FILE. " + aggregate.SentKeysFile + ".")
	}
	if len(r.Refused) == 0 {
		return
	}
	names := make([]string, len(r.Refused))
	for i, n := range r.Refused {
		names[i] = string(n)
	}
	p.line("Still blocked: " + strings.Join(names, ", ") + ". These operations do not accept new effects, because a new effect could duplicate one that is missing from the log. " +
		"Pass --allow NAME --already-sent FILE. " + aggregate.SentKeysFile + ".")
}

// printSentKeys shows the result of --already-sent and --not-sent.
func printSentKeys(p *page, r *confirmPlaceResult) {
	verb := "recorded"
	if !r.Confirmed || r.KeysPending {
		verb = "to record"
	}
	for _, s := range r.AlreadySent {
		p.line(fmt.Sprintf("Operation %s: the file has %s, and %s that the log knows; %s %s as already sent. They do not count against budgets and limits.",
			s.Operation, formatCount(s.New, "new key", "new keys"), formatNumber(int64(s.Known)), formatCount(s.Recorded, "key", "keys"), verb))
		if s.Skipped > 0 {
			p.line("Skipped " + formatCount(s.Skipped, "line", "lines") + " without a key of this operation, starting with " + s.FirstSkipped + ".")
		}
		if s.KeysLapse {
			p.line("Warning: business keys lapse after the operation's \"within\", and a repeated step is then sent again. " +
				"To stop those steps forever, also pass the idempotency keys.")
		}
		if s.LacksBusinessKeys {
			p.line("Warning: before the producers resume, make sure that you have passed every business key. Otherwise, a step that was declined or refused " +
				"during the gap can repeat an action that another step performed.")
		}
	}
	if len(r.removed) > 0 {
		heading := "Not sent after all: "
		if !r.Confirmed {
			heading = "To remove as not sent: "
		}
		p.line(heading + strings.Join(r.removed, ", ") + ". A step that was refused stays refused, so request its action under a new step. " +
			"If that is refused too, also remove the action's business key.")
	}
	if r.KeysPending {
		p.line("The keys are not in the log yet. The node of this data directory logs them, and allows their operations, when it next becomes the leader. " +
			"If it starts as a standby, run effectd ledger confirm-place again.")
	}
}

// printRuleDifferences shows the configuration files that differ from the log, and which side holds.
func printRuleDifferences(p *page, r *confirmPlaceResult) {
	for _, d := range r.Differences {
		switch {
		case d.ByRevision && d.Outdated:
			p.line(d.File + " differs from the log, but the revision in effectd.yaml has not been raised, so the log's rules hold. Loading it would have removed (-) and added (+):")
		case d.ByRevision:
			p.line(d.File + " belongs to a newer revision, so the node loads it if all files are valid, regardless of --rules. That removes (-) and adds (+):")
		case d.Outdated:
			p.line(d.File + " is outdated, so the log's rules hold. Loading it would have removed (-) and added (+):")
		case r.rules == embedded.RulesFromLog:
			p.line(d.File + " differs from the log, and the log's rules hold. Loading it would have removed (-) and added (+):")
		case r.rules == embedded.RulesFromFiles:
			p.line(d.File + " differs from the log, and the node loads it. That removes (-) and adds (+):")
		default:
			p.line(d.File + " differs from the log, so confirming requires --rules log or --rules files. Loading it would remove (-) and add (+):")
		}
		for line := range strings.SplitSeq(d.Change, "\n") {
			p.line("  " + line)
		}
	}
}
